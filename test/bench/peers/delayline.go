package main

import (
	"context"
	"net"
	"time"
)

// packet is data on its way to a connection.
type packet struct {
	to   net.Conn
	data []byte // nil closes the connection
	sent time.Time
	cost time.Duration // for which it occupies the line
}

// delayLine delivers the packets of many connections in order, from one goroutine. A packet is due when the
// packets before it have taken their cost, and its own cost and the line's delay have passed.
type delayLine struct {
	delay   time.Duration
	packets chan packet
}

func newDelayLine(delay time.Duration) *delayLine {
	return &delayLine{delay: delay, packets: make(chan packet, 1<<15)}
}

// send queues p. It blocks while the line is full, and drops p if ctx ends.
func (l *delayLine) send(ctx context.Context, p packet) {
	p.sent = time.Now()
	select {
	case l.packets <- p:
	case <-ctx.Done():
	}
}

// run delivers packets until ctx ends.
func (l *delayLine) run(ctx context.Context) error {
	timer, err := newAlarm()
	if err != nil {
		return err
	}
	defer timer.Close()
	var busyUntil time.Time // follows the schedule, so a late delivery doesn't reduce the line's speed
	for {
		var p packet
		select {
		case p = <-l.packets:
		case <-ctx.Done():
			return nil
		}
		if p.sent.After(busyUntil) {
			busyUntil = p.sent
		}
		busyUntil = busyUntil.Add(p.cost)
		due := busyUntil.Add(l.delay)
		if left := time.Until(due); left > 0 {
			if err := timer.sleep(left); err != nil {
				return err
			}
		}
		if p.data == nil {
			p.to.Close()
		} else if _, err := p.to.Write(p.data); err != nil {
			p.to.Close() // its peer has disconnected
		}
	}
}
