// Records a history with franz-go or sarama. Arguments and lines: see clients/faults/histories.py.
package main

import (
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	partitions       = 3
	recordPause      = 100 * time.Millisecond
	transactionPause = 500 * time.Millisecond
)

var (
	bootstrap = strings.Split(os.Args[1], ",")
	name      = os.Args[2]
	readable  = []string{name + "-idempotent", name + "-transactional"}
)

// A player has one role. Its methods for a client return only with an error.
type player struct {
	role, topic string
	number      int
}

func (p *player) note(event string, details ...any) {
	fmt.Println(append([]any{time.Now().UnixMilli(), p.role, event}, details...)...)
}

func (p *player) answered(number any, err error) {
	if err == nil {
		p.note("acked", number)
	} else {
		p.note("failed", number, err)
	}
}

func (p *player) write(send func(partition int32)) error {
	for ; ; time.Sleep(recordPause) {
		p.number++
		p.note("sent", p.number)
		send(int32(p.number % partitions))
	}
}

func (p *player) transact(fill, commit, abort func() error) error {
	for ; ; time.Sleep(transactionPause) {
		p.number++
		p.note("sent", p.number)
		if err := fill(); err != nil {
			return err
		}
		end, outcome := abort, "aborted"
		if p.number%4 != 0 {
			end, outcome = commit, "acked"
			p.note("committing", p.number)
		}
		if err := end(); err != nil {
			return err
		}
		p.note(outcome, p.number)
	}
}

func main() {
	play := map[string]func(*player) error{"franz-go": (*player).franz, "sarama": (*player).sarama}[name]
	for _, role := range strings.Split(os.Args[3], ",") {
		go func() {
			for p := (&player{role: role, topic: name + "-" + role}); ; time.Sleep(transactionPause) {
				p.note("error", play(p))
			}
		}()
	}
	select {}
}
