package holdfast;

import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.locks.LockSupport;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RSemaphore;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Requests for one name that arrive at fixed times. schedule.go describes the fields. Times are in nanoseconds. */
record Schedule(String name, int clients, int permits, long maxWait, long lease, List<Request> requests) {
  record Request(long arrival, int client, String kind, long work) {}

  record Outcome(boolean served, long waited) {}

  /** Uses new clients, because the watchdog's timers outlive their locks and would burden the next schedule. */
  List<Outcome> play(Config config) throws InterruptedException, ExecutionException {
    List<RedissonClient> opened = new ArrayList<>();
    ExecutorService threads = Executors.newCachedThreadPool();
    try {
      for (int i = 0; i < clients; i++) {
        opened.add(Redisson.create(config));
      }
      if (permits > 0) {
        opened.get(0).getSemaphore(name).trySetPermits(permits);
      }
      List<Future<Outcome>> calls = new ArrayList<>();
      long start = System.nanoTime();
      for (Request request : requests) {
        sleepUntil(start + request.arrival());
        calls.add(threads.submit(() -> serve(opened.get(request.client()), request)));
      }
      List<Outcome> outcomes = new ArrayList<>();
      for (Future<Outcome> call : calls) {
        outcomes.add(call.get());
      }
      return outcomes;
    } finally {
      threads.shutdownNow();
      opened.forEach(RedissonClient::shutdown);
    }
  }

  private Outcome serve(RedissonClient client, Request request) throws InterruptedException {
    long start = System.nanoTime();
    Runnable release = acquire(client, request.kind());
    if (release == null) {
      return new Outcome(false, 0);
    }
    long granted = System.nanoTime();
    sleepUntil(granted + request.work());
    release.run();
    return new Outcome(true, granted - start);
  }

  /** Returns the release, or null if the wait timed out. */
  private Runnable acquire(RedissonClient client, String kind) throws InterruptedException {
    return switch (kind) {
      case "Lock" -> acquire(client.getLock(name));
      case "FairLock" -> acquire(client.getFairLock(name));
      case "FencedLock" -> acquire(fencedLock(client));
      case "ReadLock" -> acquire(client.getReadWriteLock(name).readLock());
      case "WriteLock" -> acquire(client.getReadWriteLock(name).writeLock());
      case "Semaphore" -> acquire(client.getSemaphore(name));
      default -> throw new IllegalArgumentException("unknown kind " + kind);
    };
  }

  /** Uses reflection, because the peer is also compiled for a Redisson without fenced locks. */
  private RLock fencedLock(RedissonClient client) {
    try {
      return (RLock) RedissonClient.class.getMethod("getFencedLock", String.class).invoke(client, name);
    } catch (ReflectiveOperationException e) {
      throw new IllegalStateException("can't get a fenced lock from this Redisson", e);
    }
  }

  private Runnable acquire(RLock lock) throws InterruptedException {
    boolean granted = lease > 0 ? lock.tryLock(maxWait, lease, NANOSECONDS) : lock.tryLock(maxWait, NANOSECONDS);
    return granted ? lock::unlock : null;
  }

  private Runnable acquire(RSemaphore semaphore) throws InterruptedException {
    return semaphore.tryAcquire(maxWait, NANOSECONDS) ? semaphore::release : null;
  }

  /** Thread.sleep would round to whole milliseconds. */
  private static void sleepUntil(long time) {
    while (time - System.nanoTime() > 0) {
      LockSupport.parkNanos(time - System.nanoTime());
    }
  }
}
