// Package schedule runs a scheduled job in one process, though many processes have it in their
// schedule. It works with gocron, with robfig/cron, and with any function.
//
// # Which one to use
//
//	you have                                             use
//	gocron, and short jobs                               [NewLocker]
//	gocron, and jobs that must stop if the lock is lost  [Once]
//	gocron, and one process that runs all jobs           holdfast.Client.Election
//	robfig/cron                                          [JobWrapper]
//	a scheduler that must run in one process, as asynq's holdfast.Client.Election, with Run
//	anything else that calls a function                  [Once]
//
// With a lock the processes share the work: each time another one may run the job. If one dies,
// the others run the next job, and only the job that it was running waits for its lease (30 s, see
// holdfast.WithLease). With an election one process runs everything, and if it dies nothing runs
// until its lease is over.
//
// To have gocron run in the process that leads, start and stop it in the function that Run calls, as
// the example of an election does. The others wait until the jobs have ended, as long as gocron does:
// see gocron.WithStopTimeout.
//
// An election is a gocron.Elector, too. It needs a call of Run, which makes the process a candidate,
// with a function that returns when its context ends: if it returns earlier the term is over, and no
// job runs. At the end of a term a job may still run while the next leader starts its own.
//
// # Clocks that differ
//
// Each process looks at its own clock. One that is late finds the lock free if the job was short,
// and would run the job again. So the lock stays taken for a while after the job began: see
// [AtLeast], and set it if your clocks differ by more than 6 s or your jobs run more often than
// every 10 s.
//
// gocron's DurationJob and robfig's @every count from the start of each process, so the processes run
// the job at different times. Use a cron expression, or start all at the same time with gocron.WithStartAt.
//
// # When Redis is down
//
// Then nobody knows whether another process runs the job. It is skipped, and an error is logged;
// with [RunAnyway] it runs in every process. This is never mistaken for a job that somebody else
// runs, which is silent.
//
// go-redis logs each failed connection to stderr, too. redis.SetLogger(holdfast.RedisLogger(log)) puts
// that where you want it.
package schedule
