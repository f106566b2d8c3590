// A switch with delay, limited links and loss, for kernels without netem.
//
//     wan ROUND_TRIP_MS MB_PER_SECOND QUEUE_MS LOSS NAMESPACE...
//
// Each namespace gets a TUN device named "wan". The IPv4 address of the n-th one must end in n. A packet crosses its
// sender's uplink, the distance, and its receiver's downlink. A link drops what would wait for more than QUEUE_MS.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <poll.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

#define HOSTS_MAX 16
#define PACKET_BYTES_MAX 9000
#define READS_MAX 64
// A shorter sleep costs more than its precision is worth.
#define EARLY_SECONDS 20e-6

struct packet {
    STAILQ_ENTRY(packet) entry;
    double arrival;
    int length, receiver;
    union {
        struct iphdr header;
        char data[PACKET_BYTES_MAX];
    };
};
STAILQ_HEAD(packets, packet);

struct link {
    struct packets packets;
    double idle_at, delay;
};

// The uplinks of all hosts, and then their downlinks.
static struct link links[2 * HOSTS_MAX];
static struct pollfd devices[HOSTS_MAX];
static struct packets unused = STAILQ_HEAD_INITIALIZER(unused);
static int hosts;
static double bytes_per_second, queue_seconds, loss;

static double seconds(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static struct packet *take(struct packets *from) {
    struct packet *first = STAILQ_FIRST(from);
    STAILQ_REMOVE_HEAD(from, entry);
    return first;
}

static void release(struct packet *packet) { STAILQ_INSERT_HEAD(&unused, packet, entry); }

static void transmit(struct link *link, struct packet *packet) {
    if (link->idle_at > packet->arrival + queue_seconds) {
        release(packet);
        return;
    }
    if (link->idle_at < packet->arrival) link->idle_at = packet->arrival;
    link->idle_at += packet->length / bytes_per_second;
    packet->arrival = link->idle_at + link->delay;
    STAILQ_INSERT_TAIL(&link->packets, packet, entry);
}

static void collect(int sender) {
    for (int count = 0; count < READS_MAX; count++) {
        struct packet *packet = STAILQ_EMPTY(&unused) ? malloc(sizeof *packet) : take(&unused);
        if (!packet) err(1, "allocate a packet");
        packet->length = read(devices[sender].fd, packet->data, sizeof packet->data);
        if (packet->length < (int)sizeof packet->header) {
            release(packet);
            return;
        }
        packet->arrival = seconds();
        packet->receiver = (int)(ntohl(packet->header.daddr) & 0xff) - 1;
        if (packet->header.version == 4 && packet->receiver >= 0 && packet->receiver < hosts && drand48() >= loss)
            transmit(&links[sender], packet);
        else
            release(packet);
    }
}

// Moves on the packets that have arrived by `now`, oldest first. Returns when the next one arrives.
static double forward(double now) {
    for (;;) {
        int next = -1;
        double earliest = now + 0.5;
        for (int at = 0; at < 2 * hosts; at++) {
            struct packet *first = STAILQ_FIRST(&links[at].packets);
            if (first && first->arrival < earliest) {
                earliest = first->arrival;
                next = at;
            }
        }
        if (earliest > now + EARLY_SECONDS) return earliest;
        struct packet *packet = take(&links[next].packets);
        if (next < hosts) {
            transmit(&links[hosts + packet->receiver], packet);
        } else {
            // This fails while the receiver is unplugged.
            (void)!write(devices[packet->receiver].fd, packet->data, packet->length);
            release(packet);
        }
    }
}

static int create_device(const char *namespace) {
    int inside = open(namespace, O_RDONLY);
    if (inside < 0 || setns(inside, CLONE_NEWNET) < 0) err(1, "enter %s", namespace);
    struct ifreq settings = {.ifr_name = "wan", .ifr_flags = IFF_TUN | IFF_NO_PI};
    int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (device < 0 || ioctl(device, TUNSETIFF, &settings) < 0) err(1, "create a TUN device");
    return device;
}

int main(int argc, char **argv) {
    hosts = argc - 5;
    if (hosts < 1 || hosts > HOSTS_MAX) errx(2, "usage: wan ROUND_TRIP_MS MB_PER_SECOND QUEUE_MS LOSS NAMESPACE...");
    bytes_per_second = atof(argv[2]) * 1e6;
    queue_seconds = atof(argv[3]) / 1e3;
    loss = atof(argv[4]);
    for (int at = 0; at < 2 * hosts; at++) STAILQ_INIT(&links[at].packets);
    for (int host = 0; host < hosts; host++) {
        links[host].delay = atof(argv[1]) / 2e3;
        devices[host] = (struct pollfd){.fd = create_device(argv[5 + host]), .events = POLLIN};
    }
    prctl(PR_SET_TIMERSLACK, 1000);
    warnx("ready");
    for (;;) {
        double next = forward(seconds());
        double pause = next - seconds();
        struct timespec timeout = {.tv_nsec = pause > 0 ? pause * 1e9 : 0};
        if (ppoll(devices, hosts, &timeout, NULL) <= 0) continue;
        for (int host = 0; host < hosts; host++)
            if (devices[host].revents) collect(host);
    }
}
