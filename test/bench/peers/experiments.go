package main

import (
	"fmt"
	"time"
)

// experiment is one table: several subjects under the same rising load.
type experiment struct {
	Title    string
	subjects []subject
	rates    []float64 // offered per second
	clients  int
	work     time.Duration
	holders  int // that may work at once; zero means any number
	blip     blip
}

// blip is a time in which nothing is granted. The zero value means that there is none.
type blip struct{ start, length time.Duration }

var shortBlip = blip{start: 100 * time.Millisecond, length: blipLength}

var experiments = []experiment{
	{
		Title:    "Lock, 1 ms of work, one client",
		subjects: lockSubjects("holdfast", "redsync", "redsync, 5 ms", "redislock", "redislock, 5 ms", "rueidislock"),
		rates:    []float64{100, 300, 800, 2500}, clients: 1, work: time.Millisecond, holders: 1,
	},
	{
		Title:    "Lock, 1 ms of work, four clients",
		subjects: lockSubjects("holdfast", "redsync, 5 ms", "redislock, 5 ms", "rueidislock"),
		rates:    []float64{100, 800, 2500}, clients: 4, work: time.Millisecond, holders: 1,
	},
	{
		Title:    "holdfast's other exclusive locks, 1 ms of work",
		subjects: []subject{fencedSubject, fairSubject, writeSubject},
		rates:    []float64{100, 300, 500, 1000}, clients: 1, work: time.Millisecond, holders: 1,
	},
	{
		Title:    "holdfast's read lock, 1 ms of work, no writer",
		subjects: []subject{readSubject},
		rates:    []float64{500, 2000, 6000}, clients: 1, work: time.Millisecond,
	},
	{
		Title:    "Limiter, 2,000 per second",
		subjects: limiterSubjects(200, 100*time.Millisecond),
		rates:    []float64{500, 1500, 3000, 6000}, clients: 1,
	},
	{
		Title:    "Limiter, 5,000 per second, after a blip",
		subjects: limiterSubjects(2000, blipLength),
		rates:    []float64{500, 1500, 3000}, clients: 1, blip: shortBlip,
	},
	{
		Title:    "holdfast's semaphores, 10 permits, 10 ms of work",
		subjects: semaphoreSubjects(10),
		rates:    []float64{200, 600, 2000}, clients: 1, work: 10 * time.Millisecond, holders: 10,
	},
	{
		Title:    "Read lock and semaphores of 1,000 permits, after a blip",
		subjects: append(semaphoreSubjects(1000), readSubject),
		rates:    []float64{500, 1500, 3000}, clients: 1, work: time.Millisecond, blip: shortBlip,
	},
	{
		Title:    "WithLimit(500), 100 clients, after a blip",
		subjects: []subject{limitSubject(500)},
		rates:    []float64{500, 1000, 2000}, clients: 100, work: time.Millisecond, blip: shortBlip,
	},
}

func experimentCalled(title string) (experiment, error) {
	for _, e := range append([]experiment{fleetRecovery}, experiments...) {
		if e.Title == title {
			return e, nil
		}
	}
	return experiment{}, fmt.Errorf("no experiment is called %q", title)
}
