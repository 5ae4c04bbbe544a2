package holdfast;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.redisson.Redisson;
import org.redisson.api.*; // NameMapper, in 3.x
import org.redisson.config.*; // NameMapper, in 4.x

/**
 * One Redisson client that executes requests. It reads one JSON object per line from stdin, and
 * writes one reply per line to stdout, in the order in which the calls complete.
 *
 * <p>A request is {id, owner, kind, name, call, args}. Each owner is a thread, as in Redisson. The
 * calls of one owner run sequentially, and different owners run concurrently. kind is the factory
 * method of RedissonClient without its "get" ("Lock", "FairLock", "RateLimiter", ...), "ReadLock"
 * or "WriteLock". A multi lock has kind "MultiLock" and a list of names. call is a method of the
 * object. args are numbers, strings and lists; "ms" means the unit MILLISECONDS, and {"ms": n} a
 * Duration.
 *
 * <p>Some calls are special. "threadId" and "clientId" return those IDs. "parked" reports whether
 * the thread of the owner called name is waiting for a lock's message. "turns" has many threads
 * lock and unlock. "play" runs the {@link Schedule} in the request's field schedule.
 *
 * <p>A reply is {id, value} or {id, error}, where error is the exception's class name and message.
 * The client shuts down at the end of stdin. To simulate a crash, kill the process.
 */
public final class Peer {
  /** Only ends a call that hangs. With the default of 3 s, a test would depend on speed. */
  private static final int REPLY_TIMEOUT_MS = 60_000;

  private static final Gson GSON = new GsonBuilder().serializeNulls().disableHtmlEscaping().create();

  private final RedissonClient redisson;
  private final PrintStream out;
  private final Map<String, ExecutorService> owners = new ConcurrentHashMap<>();

  private Peer(RedissonClient redisson, PrintStream out) {
    this.redisson = redisson;
    this.out = out;
  }

  /**
   * Arguments: watchdog timeout in ms, sharded subscription mode, what a NameMapper puts before
   * each name (empty: there is none), addresses (several: a cluster). The property "replica" is the
   * address of a single server's replica.
   */
  public static void main(String[] args) throws Exception {
    PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    System.setOut(System.err); // keep other output out of the replies
    Config config = new Config();
    config.setLockWatchdogTimeout(Long.parseLong(args[0]));
    if (args.length > 4) {
      var cluster = config.useClusterServers().setScanInterval(1000).setTimeout(REPLY_TIMEOUT_MS);
      setSharding(cluster, args[1]);
      for (int i = 3; i < args.length; i++) {
        cluster.addNodeAddress(args[i]);
      }
      mapNames(config, cluster, args[2]);
    } else if (System.getProperty("replica") != null) {
      var servers = config.useMasterSlaveServers().setMasterAddress(args[3]).addSlaveAddress(System.getProperty("replica"));
      mapNames(config, servers.setTimeout(REPLY_TIMEOUT_MS), args[2]);
    } else {
      // More waiting names than the 250 that the default has room for.
      var server = config.useSingleServer().setAddress(args[3]).setSubscriptionsPerConnection(100);
      mapNames(config, server.setTimeout(REPLY_TIMEOUT_MS), args[2]);
    }
    RedissonClient redisson = Redisson.create(config);
    Peer peer = new Peer(redisson, out);
    peer.answer(new JsonObject(), redisson.getId()); // ready

    BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line; (line = in.readLine()) != null; ) {
      JsonObject request = JsonParser.parseString(line).getAsJsonObject();
      peer.owners
          .computeIfAbsent(request.get("owner").getAsString(), o -> Executors.newSingleThreadExecutor(r -> daemon(r, o)))
          .execute(() -> peer.run(request));
    }
    redisson.shutdown(0, 2, TimeUnit.SECONDS);
    System.exit(0);
  }

  /** Old versions have no sharded pub/sub, which is what the mode OFF means. */
  private static void setSharding(ClusterServersConfig cluster, String mode) throws ReflectiveOperationException {
    try {
      Class<?> type = Class.forName("org.redisson.config.ShardedSubscriptionMode");
      cluster.getClass().getMethod("setShardedSubscriptionMode", type).invoke(cluster, type.getField(mode).get(null));
    } catch (ClassNotFoundException e) {
      if (!mode.equals("OFF")) {
        throw e;
      }
    }
  }

  /** This setting is in the servers' configuration in 3.x, and in Config in 4.x. */
  private static void mapNames(Config config, BaseConfig<?> servers, String prefix) throws ReflectiveOperationException {
    if (prefix.isEmpty()) {
      return;
    }
    NameMapper mapper = prefixMapper(prefix);
    try {
      Config.class.getMethod("setNameMapper", NameMapper.class).invoke(config, mapper);
    } catch (NoSuchMethodException e) {
      servers.setNameMapper(mapper);
    }
  }

  /** Redisson's own PrefixNameMapper if this version has it, or else a mapper that prefixes every name. */
  private static NameMapper prefixMapper(String prefix) throws ReflectiveOperationException {
    try {
      Class<?> type = Class.forName("org.redisson.config.PrefixNameMapper");
      NameMapper mapper = (NameMapper) type.getConstructor().newInstance();
      type.getMethod("setPrefix", String.class).invoke(mapper, prefix);
      return mapper;
    } catch (ClassNotFoundException e) {
      return new NameMapper() {
        @Override
        public String map(String name) {
          return prefix + name;
        }

        @Override
        public String unmap(String name) {
          return name.startsWith(prefix) ? name.substring(prefix.length()) : name;
        }
      };
    }
  }

  private static Thread daemon(Runnable r, String name) {
    Thread t = new Thread(r, name);
    t.setDaemon(true);
    return t;
  }

  private void run(JsonObject request) {
    try {
      answer(request, call(request));
    } catch (InvocationTargetException e) {
      fail(request, e.getCause());
    } catch (Throwable e) {
      fail(request, e);
    }
  }

  private synchronized void answer(JsonObject request, Object value) {
    JsonObject o = new JsonObject();
    o.add("id", request.get("id"));
    o.add("value", GSON.toJsonTree(value));
    out.println(GSON.toJson(o));
  }

  private synchronized void fail(JsonObject request, Throwable e) {
    JsonObject o = new JsonObject();
    o.add("id", request.get("id"));
    o.addProperty("error", e.getClass().getSimpleName() + ": " + e.getMessage());
    out.println(GSON.toJson(o));
  }

  private Object call(JsonObject request) throws Exception {
    String call = request.get("call").getAsString();
    switch (call) {
      case "threadId":
        return Thread.currentThread().getId();
      case "clientId":
        return redisson.getId();
      case "parked":
        return parked(request.get("name").getAsString());
      case "play":
        return GSON.fromJson(request.get("schedule"), Schedule.class).play(redisson.getConfig());
      default:
    }
    JsonArray args = request.has("args") ? request.getAsJsonArray("args") : new JsonArray();
    Object target = object(request);
    if (call.equals("turns")) {
      return turns((RLock) target, args.get(0).getAsInt(), args.get(1).getAsLong(), args.get(2).getAsLong());
    }
    for (Method m : target.getClass().getMethods()) {
      Object[] given = m.getName().equals(call) ? convert(m.getParameterTypes(), args) : null;
      if (given != null) {
        m.setAccessible(true);
        return m.invoke(target, given);
      }
    }
    throw new NoSuchMethodException(target.getClass().getSimpleName() + "." + call + args);
  }

  /** A frame of Semaphore isn't enough: the thread may be creating one, or not be in its queue yet. */
  private static boolean parked(String owner) {
    return Thread.getAllStackTraces().entrySet().stream()
        .filter(e -> e.getKey().getName().equals(owner))
        .map(Map.Entry::getValue)
        .anyMatch(stack -> isIn(stack, Semaphore.class) && isIn(stack, LockSupport.class));
  }

  private static boolean isIn(StackTraceElement[] stack, Class<?> type) {
    return Arrays.stream(stack).anyMatch(f -> f.getClassName().equals(type.getName()));
  }

  /**
   * Has threads acquire a lock in a loop, holding it for held ms each time. Returns the number of
   * holds within the given time, and the longest gap between them in ms.
   */
  private static long[] turns(RLock lock, int threads, long held, long ms) {
    long[] served = new long[2];
    long[] last = {System.nanoTime()};
    long end = last[0] + TimeUnit.MILLISECONDS.toNanos(ms);
    Runnable seen = // under the lock, or at the end
        () -> {
          synchronized (served) {
            long now = System.nanoTime();
            served[1] = Math.max(served[1], TimeUnit.NANOSECONDS.toMillis(now - last[0]));
            last[0] = now;
          }
        };
    List<Thread> all = new ArrayList<>();
    for (int i = 0; i < threads; i++) {
      Thread t =
          daemon(
              () -> {
                while (System.nanoTime() < end) {
                  lock.lock();
                  try {
                    seen.run();
                    served[0]++;
                    Thread.sleep(held);
                  } catch (InterruptedException e) {
                    return;
                  } finally {
                    lock.unlock();
                  }
                }
              },
              "turns-" + i);
      t.start();
      all.add(t);
    }
    for (Thread t : all) {
      try {
        t.join();
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
    }
    return served;
  }

  private Object object(JsonObject request) throws ReflectiveOperationException {
    String kind = request.get("kind").getAsString();
    if (kind.equals("MultiLock")) {
      List<RLock> locks = new ArrayList<>();
      for (JsonElement name : request.getAsJsonArray("names")) {
        locks.add(redisson.getLock(name.getAsString()));
      }
      return redisson.getMultiLock(locks.toArray(new RLock[0]));
    }
    String name = request.get("name").getAsString();
    switch (kind) {
      case "ReadLock":
        return redisson.getReadWriteLock(name).readLock();
      case "WriteLock":
        return redisson.getReadWriteLock(name).writeLock();
      default:
        return RedissonClient.class.getMethod("get" + kind, String.class).invoke(redisson, name);
    }
  }

  /** The arguments as these types, or null if they don't fit. */
  private static Object[] convert(Class<?>[] types, JsonArray args) {
    if (types.length != args.size()) {
      return null;
    }
    Object[] given = new Object[types.length];
    for (int i = 0; i < types.length; i++) {
      given[i] = convert(types[i], args.get(i));
      if (given[i] == null) {
        return null;
      }
    }
    return given;
  }

  private static Object convert(Class<?> type, JsonElement arg) {
    if (arg.isJsonArray()) {
      return type == List.class ? GSON.fromJson(arg, List.class) : null;
    }
    if (arg.isJsonObject()) {
      return type == Duration.class ? Duration.ofMillis(arg.getAsJsonObject().get("ms").getAsLong()) : null;
    }
    if (arg.getAsJsonPrimitive().isNumber()) {
      if (type == long.class) {
        return arg.getAsLong();
      }
      return type == int.class ? (Object) arg.getAsInt() : null;
    }
    String text = arg.getAsString();
    if (type == TimeUnit.class) {
      return text.equals("ms") ? TimeUnit.MILLISECONDS : null;
    }
    if (type == RateIntervalUnit.class) {
      return text.equals("ms") ? RateIntervalUnit.MILLISECONDS : null;
    }
    if (type == RateType.class) {
      return text.equals("OVERALL") || text.equals("PER_CLIENT") ? RateType.valueOf(text) : null;
    }
    return type == String.class ? text : null;
  }
}
