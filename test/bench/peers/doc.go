// Peers benchmarks holdfast against other Redis libraries, on servers that it starts. It needs an otherwise idle machine.
//
//	go run ./test/bench/peers                           compares the libraries on loopback
//	go run ./test/bench/peers -load                     a new name for each request, and one busy name
//	go run ./test/bench/peers -replay                   beside Redisson; needs a JDK and Maven
//	go run ./test/bench/peers -fleet                    many clients that wait for one name
//	go run ./test/bench/peers -cost                     the instructions of Redis for a free name; needs valgrind
//	go run ./test/bench/peers -load -run .              all rows, also those that docs/benchmarks.md doesn't have
//	go run ./test/bench/peers -load -run names/2ms -profile prof   those rows, with their CPU profiles
//
// Each prints its tables. With -out docs it rewrites its sections of docs/benchmarks.md instead.
//
// Each run has an empty server, and a new process except with Redisson and -cost. Clients, relays and servers share the machine's
// processors. Requests that arrive on their own schedule are a Poisson process, with the same seed for all libraries. The tests of a busy
// name on loopback, with -load and with -fleet fail if a lock, or a semaphore of up to 10 permits, ever has too many holders.
//
// A round trip is the median time of a PING through the idle link.
//
// # Settings
//
//   - holdfast has the defaults of Open: waiters are notified, and the lease of 30 s is renewed.
//   - redsync has WithTries(math.MaxInt): waiters retry after 50 to 250 ms, and the lease is 8 s.
//   - redislock has LinearBackoff(100*time.Millisecond), as in its example, and a lease of 30 s.
//   - "5 ms" is one of those two with waiters that poll every 5 ms, which shortens the handoff and costs more commands.
//   - rueidislock has KeyMajority 1 and NoLoopTracking, as it advises for one server, and 1 s for a reply (TryNextAfter): waiters are
//     notified, and the lease of 5 s is renewed.
//   - The bare loop is not a library. It shows what go-redis and Redis can do: SetNX without backoff, and a script that deletes the key if
//     the caller still owns it.
//   - redis_rate has a connection for each goroutine on loopback, and a pool of 100 with -load, so that the pool isn't its bottleneck.
//     The other libraries have their default pools, except with a new name for each request.
//
// # On loopback
//
// The speed of a machine can drift within seconds. So the libraries take short turns, and each round has one turn of each library. A
// ratio is holdfast's figure divided by the other library's in the same round. The table has the median of the rounds.
//
// A free name has 41 rounds with turns of 150 ms, each after 50 ms of warm-up. Each call has a new name and a context with a deadline,
// whose allocations count too, and holdfast uses Do. A turn with Allow lasts until it has used all 10,000 names, each of which allows
// 2,000 calls an hour.
//
// A busy name has 9 rounds with turns of 800 ms, because waiters that poll need that long. No wait can exceed a turn, so a longest wait
// of that length means starvation.
//
// # The control
//
// The runs of -load, -replay and -fleet last for seconds. Beside each run, a timer measures how late the machine wakes a sleeping
// goroutine. If it is over 0.5 ms late on average, or once over 50 ms late, the run is repeated. A load that saturates the processors makes
// the timer late by itself, so the third attempt always counts, and the page names its row if the timer was still late. The result of a
// run never decides whether it counts. The timer is in the parent process, so it misses whatever stops only the client's process.
//
// The rows of a busy name and of fleets run three times, and the libraries alternate. The other rows run once.
//
// # A new name for each request
//
// A run lasts 1.5 s, after 500 ms of the same load. A request is served if it is granted and released before its deadline. A late release
// still runs, and a missed deadline doesn't count as an error. Latency runs from the call to the end of the release, and covers the served
// requests. A lock or a permit needs at least two round trips, and a limiter or a quota needs one.
//
// A relay in front of each server delays its replies. A replica is as far from its primary as the client is.
//
// CPU time is per offered request. The client's includes the load generator. Redis's is the sum over the primaries. "Connections" is the
// most that were open at once, including the warm-up, summed over clients and primaries. redsync and redislock get pools of 200
// connections for each server, divided among the clients, so that the pool doesn't limit them.
//
// The rows with a capacity have a slowed server, because a client that shares a few processors with Redis can't overload it. The relay
// puts the commands of all connections into one queue, where each script or SET takes 500 µs, whatever it does. That favors holdfast, whose
// scripts are heavier, and doesn't count as CPU time. These rows warm up for 2 s. The rows with 20 and 50 clients run ten times as long.
//
// In the rows with another application, one connection sends DEBUG SLEEP of 80 to 400 ms, one after the other. Deadlines are 1 s, and the
// rows run ten times as long, after 2 s of warm-up.
//
// # A busy name
//
// A run lasts 1 s, after 300 ms of the same load, and a proxy delays every reply and message by 2 ms. The work is a sleep that ends early
// at the deadline. Several clients have separate connections, and get the requests in turn.
//
// A blip is 400 ms in which nothing is granted: a writer holds the lock, or the semaphore or limiter has no free permits. Measuring
// starts one second after the blip.
//
// redis_rate doesn't wait: a request calls Allow once, and fails if it is refused. holdfast's Acquire waits until the deadline. Both allow
// 200 requests per 100 ms or 2,000 per 400 ms, and for redis_rate that number is also the burst. A limiter's requests do no work.
//
// # Beside Redisson
//
// A relay delays every reply and message by 2 ms. One seed fixes the time, client, kind and work of each request. A run counts the
// requests that arrive in 8 s, and the same load runs for a second before and after them. It fails on any error but a timed-out wait.
// Shares are rounded down. Redis's CPU time covers the whole run, including connecting, and is per offered request.
//
// holdfast calls Do with Wait(time.Second), and Redisson calls tryLock with the same wait. The rows with a lease use a plain lock, with a
// fixed lease of 10 s in both libraries. All other locks are renewed. The permits are those of a Semaphore and an RSemaphore. In the rows
// "WithOwner", each request of holdfast has an explicit owner. In the rows "plain lock", every request takes a renewed plain lock, even a
// read. With a replica, Redisson has useMasterSlaveServers, because it waits for no replica with useSingleServer.
//
// The three clients are in one process, and each request has its own goroutine or thread. One JVM plays all of Redisson's rows for a
// topology, after a warm-up of 3 s with each schedule. It is the Java peer of integration/redisson, which uses the C1 compiler and the
// serial collector.
//
// # Fleets
//
// All clients of a run are in one process, and reach Redis over loopback. The workers run for 1.5 s before the measuring window. The window
// is at least 2 s, and long enough for the work to allow three grants for each client: 15 s for a lock with 500 clients. Grants are whole
// numbers, so even strict turns can give a largest share above 1: 4 grants against an equal share of 3.2 give 1.25.
//
// The work is a sleep: 10 ms with a lock, and 50 ms with the semaphore, which is an ExpirableSemaphore of 10 permits. That allows 100 and
// 200 grants per second. A sleep can take longer than requested, which lowers the share of what the work allows. The limiter allows 200
// grants per second, and its workers do no work.
//
// Commands are the scripts, SET, SUBSCRIBE and UNSUBSCRIBE that clients sent, as the server counts them. Redis's CPU time is its user and
// system time, as a share of one processor.
//
// In the test of recovery, 300 requests per second go to the clients in turn, and are served if their work ends within 200 ms. The
// semaphore has no free permits for one second. Only requests that arrive between 1 s and 2 s after the permits are free again
// are counted.
//
// # The cost of a free name
//
// Redis runs under valgrind's callgrind, which doesn't count the work of the kernel. Each figure is the difference between runs of 1,200
// and 200 calls by one goroutine, divided by 1,000. The figures depend a little on the machine's load, because Redis's timer adds
// instructions for as long as a run takes. A semaphore's client also deletes its record of the name a few seconds later, with one small
// script that isn't counted.
package main
