#!/usr/bin/env bash
# flock finds the log directory of a running Apache Kafka unlocked.
#
# Kafka marks each log directory as in use by an advisory lock on its file `.lock`. A backup script or another broker that takes this
# lock the usual way (flock(1), flock(2)) gets it at once while Kafka holds it: Kafka's is a POSIX record lock, and on a local Linux
# file system the two kinds do not see each other. To wait for Kafka, lock with fcntl(2).
#
# Needs Linux, Python 3, Java 17 or newer, Maven. Run by hand; works in a temporary folder; exits 1 if the behaviour has changed.
#
# Seen on 2026-12-25:
#   kafka-server-common 4.3.1
#   Kafka holds the lock: true
#   flock: gets it too
#   fcntl: is refused
set -euo pipefail

KAFKA=4.3.1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

for artifact in org.apache.kafka:kafka-server-common:$KAFKA org.slf4j:slf4j-api:1.7.36; do
    mvn -q -B -Dstyle.color=never dependency:copy "-Dartifact=$artifact" -DoutputDirectory=jars
done

cat > other.py <<'PY'
import fcntl

for name, lock in (("flock", fcntl.flock), ("fcntl", fcntl.lockf)):
    with open(".lock", "a") as file:
        try:
            lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            print(f"{name}: gets it too")
        except BlockingIOError:
            print(f"{name}: is refused")
PY

cat > Hold.java <<'JAVA'
class Hold {
    public static void main(String[] none) throws Exception {
        var lock = new org.apache.kafka.server.util.FileLock(new java.io.File(".lock"));
        System.out.println("Kafka holds the lock: " + lock.tryLock());
        new ProcessBuilder("python3", "other.py").inheritIO().start().waitFor();
        lock.unlock();
    }
}
JAVA
seen=$(java -cp 'jars/*' Hold.java 2>/dev/null)

echo "kafka-server-common $KAFKA"
echo "$seen"
[[ $seen == $'Kafka holds the lock: true\nflock: gets it too\nfcntl: is refused' ]]
