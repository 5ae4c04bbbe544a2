-- queue.lua: the queue of the clients that wait for one name; see doc.go. It precedes the scripts of locks,
-- semaphores and limiters. All its functions are inside open_queue, so that an uncontended call doesn't define them.
--
-- KEYS     none. Both keys are in the name's slot, and errors are caught, so that everything works where they are
--          denied, and while the slot migrates:
--          key          sorted set: ticket ID -> place
--          key:tickets  hash: ticket ID -> ticket, see parse; '' and '+' -> header, see begin
-- ARGV     three arguments that the script passes to open_queue; see Request in request.go
--
-- Returns  nothing by itself. For the result of settle, see Status in status.go
-- Writes   both keys, which expire with their last ticket      Publishes  on the channels of tickets
-- Repeat   safe: the queue grants nothing. A delayed duplicate can add a ticket, which costs the others one grace,
--          or remove one, which its client adds again at its next poll
local function open_queue(key, channel, request, now)
  local tickets, outsiders = key .. ':tickets', '*'
  local max_steps = 100 -- of one walk; they take Redis a third of a millisecond
  local max_grace = 3000
  local max_life = 345600000 -- 4 days: longer than any ticket lasts; see Attempt in ticket.go
  local huge = 1125899906842624 -- 2^50: above every time and every regular place

  -- parse returns a ticket, or nil. Times are in ms.
  --
  --   want, demand      its smallest request (of a limiter, the first), and the sum of its requests
  --   useful            until when one of its callers could finish its work; 0 once it has been passed over
  --   expires           when it is dead, unless it is refreshed
  --   grace             how long its client needs to take an offer
  --   own, shared       1 if its client is known to be subscribed to its own channel, or to the shared one
  --   offer, offer_end  how many permits are left to it, and until when
  local function parse(id, text)
    local want, demand, useful, expires, grace, own, shared, offer, offer_end =
      string.match(text or '', '^(%d+),(%d+),(%d+),(%d+),(%d+),([01]),([01]),(%d+),(%d+)$')
    return want and {
      id = id, want = math.max(tonumber(want), 1), demand = math.max(tonumber(demand), tonumber(want), 1),
      useful = tonumber(useful), expires = tonumber(expires), grace = math.min(tonumber(grace), max_grace),
      own = tonumber(own), shared = tonumber(shared), offer = tonumber(offer), offer_end = tonumber(offer_end),
    }
  end

  local mode, gap, pause, clustered, fields, own_id = string.match(request, '^(%a+) (%d+) (%d+) ([01]) (%S+) (.*)$')
  local me = parse(own_id, fields)
  me.useful, me.expires = now + me.useful, now + me.expires

  local head, stored    -- set by begin: the header, and this client's ticket in Redis
  local is_mine = false -- me has replaced stored
  local subscribers     -- that a release in this command has reached, if the count can be trusted
  local wrote, failure = false, nil
  local offer_ends, check_at = nil, now -- see Status: the end of the first offer, and of the last that this command made

  -- is_temporary reports whether an error passes by itself, unlike a missing permission.
  local function is_temporary(err)
    for _, word in ipairs({ 'OOM', 'READONLY', 'MISCONF', 'NOREPLICAS', 'luster', 'slot' }) do
      if string.find(err, word, 1, true) then
        return true
      end
    end
  end

  -- begin reads the header:
  --
  --   last          the latest place
  --   moving_until  until then the queue counts as moving, so the front needn't listen on the shared channel
  --   outsiders_at  the outsiders get no ticket before then
  --   expires       of the ticket that lasts longest
  --   front         the ticket that was last told that it is the front
  --   second        likewise for the one behind it, in the queue of a limiter
  --
  -- It fails while the slot migrates, unless both keys are on this node: a copy on the target would abort the migration.
  local function begin()
    local both = clustered == '1' and redis.pcall('EXISTS', key, tickets)
    if type(both) == 'table' and is_temporary(both.err) then
      error(both)
    end
    local values = redis.call('HMGET', tickets, '', own_id, '+')
    local last, moving_until, outsiders_at, expires, front = string.match(values[1] or '', '^(%d+),(%d+),(%d+),(%d+),(.*)$')
    local function soon(time) -- the clock may have been set back
      time = tonumber(time) or 0
      return time <= now + 2 * max_grace and time or 0
    end
    stored = redis.call('ZRANK', key, own_id) and parse(own_id, values[2])
    head = {
      last = tonumber(last) or 0, moving_until = soon(moving_until), outsiders_at = soon(outsiders_at),
      expires = math.min(tonumber(expires) or 0, now + max_life), front = front or '', second = values[3] or '',
    }
  end

  local function load(id)
    if id == own_id and is_mine then
      return me
    end
    return parse(id, redis.call('HMGET', tickets, id)[1])
  end

  local function store(t)
    redis.call('HSET', tickets, t.id, string.format('%.0f,%.0f,%.0f,%.0f,%.0f,%.0f,%.0f,%.0f,%.0f',
      t.want, t.demand, t.useful, t.expires, t.grace, t.own, t.shared, t.offer, t.offer_end))
    wrote = true
  end

  local function drop(id)
    redis.call('ZREM', key, id)
    redis.call('HDEL', tickets, id)
  end

  local function move_to_back(t)
    head.last = math.max(head.last + 1, now)
    redis.call('ZADD', key, string.format('%.0f', head.last), t.id)
    if head.front == '' then -- the keys may be new, and the script may fail before settle
      redis.call('PEXPIRE', key, max_grace)
      redis.call('PEXPIRE', tickets, max_grace)
    end
  end

  -- sweep removes the ticket at a rank for as long as it has expired. It is for those that no walk reaches.
  local function sweep(rank)
    for _ = 1, max_steps do
      local id = redis.call('ZRANGE', key, rank, rank)[1]
      local t = id and load(id)
      if not t or t == me or t.expires > now then
        return
      end
      drop(id)
    end
  end

  -- pass_over moves a ticket behind all useful ones, where the one with the most time left is first.
  local function pass_over(t)
    sweep(-1)
    t.useful = 0
    store(t)
    redis.call('ZADD', key, string.format('%.0f', huge - t.expires), t.id)
  end

  local function publish(id)
    return redis.call('PUBLISH', channel .. ':holdfast:{' .. id .. '}', '0')
  end

  -- refresh stores this client's ticket, and adds it to the queue if necessary. Its first write needs memory: after one
  -- that doesn't, Redis would let the acquire that follows run at maxmemory.
  local function refresh()
    local keeps_place = stored and (stored.useful > 0 or me.useful <= now)
    if not stored then
      publish('') -- fails before any write if nobody could be notified
    else
      me.offer, me.offer_end = stored.offer, stored.offer_end
    end
    if keeps_place and stored.useful == 0 then
      me.useful = 0
    end
    head.expires = math.max(head.expires, me.expires)
    store(me)
    if not keeps_place then
      move_to_back(me)
    end
    is_mine = true
  end

  -- notify wakes the client of a ticket, and returns false if it is certainly gone.
  local function notify(t)
    return t == me or t.id == outsiders or publish(t.id) > 0 or t.own == 0 and (t.shared == 0 or subscribers ~= 0)
  end

  local function make_offer(t, free)
    t.offer, t.offer_end = math.min(t.demand, free), now + t.grace
    if t.id == outsiders then -- the front is notified again, because an outsider's release makes no offer
      t.offer = t.demand
      head.outsiders_at, head.moving_until, head.front = now + pause, t.offer_end + me.grace, ''
    end
    store(t)
    check_at = math.max(check_at, t.offer_end)
  end

  local function is_dead(t)
    return t ~= me and (t.expires <= now or t.offer > 0 and (t.offer_end <= now or t.offer_end > now + t.grace))
  end

  -- visit handles one ticket of a walk, and returns whether it stays where it is. The last step takes every client for
  -- alive: on a server that miscounts subscribers, clients would otherwise keep removing each other.
  local function visit(id, t, free, has_moved_up, is_last_step)
    local fits = t and t.offer == 0 and t.want <= free
    if not t or is_dead(t) then
      if id == outsiders then
        head.moving_until = 0
      end
    elseif t.offer == 0 and t.useful > 0 and t.useful <= now then
      pass_over(t)
      return false
    elseif not (fits or has_moved_up and t.offer == 0) or notify(t) or is_last_step then
      if fits and t ~= me then
        make_offer(t, free)
      end
      return true
    end
    drop(id)
    return false
  end

  -- walk offers free permits to the tickets in order, and notifies a new front. It returns the permits that are left, at
  -- this client's ticket if to_me is set.
  --
  -- A limiter gives its capacity. A ticket that doesn't fit but could then holds back those behind it. And since no
  -- release will move its queue, a new second is notified too: it steps in if the front doesn't.
  local function walk(free, capacity, to_me)
    local at, roles = 0, { 'front', capacity and 'second' or nil } -- that no ticket has yet
    offer_ends = nil
    for step = 1, max_steps do
      local id = redis.call('ZRANGE', key, at, at)[1]
      if not id then
        if roles[1] == 'front' then
          head.expires, head.front = 0, ''
        end
        head.second = roles[1] and '' or head.second
        return free
      end
      local t, role = load(id), id ~= outsiders and roles[1]
      if visit(id, t, free, role and id ~= head[role], step == max_steps) then
        at = at + 1
        if role then
          head[table.remove(roles, 1)] = id
        end
        if t == me and to_me then
          return free
        elseif t.offer > 0 then
          free, offer_ends = free - t.offer, math.min(offer_ends or huge, t.offer_end)
        elseif t.want <= free then -- this client, which needs no offer
          free, offer_ends = free - t.demand, now
        elseif capacity and t.want <= capacity and free > 0 then
          free, offer_ends = 0, t ~= me and math.min(offer_ends or huge, t.expires) or offer_ends
        end
        if free <= 0 and not roles[1] then
          return 0
        end
      end
    end
    if at < max_steps then -- the follow-up continues to remove dead tickets
      check_at = math.max(check_at, now + 1)
    end
    return free
  end

  -- attempt runs f, unless the queue has failed before. It returns the result of f, or nil if it fails.
  local function attempt(f)
    if not failure then
      local ok, result = pcall(function()
        if not head then
          begin()
        end
        return f()
      end)
      if ok then
        return result
      end
      failure = type(result) == 'table' and result.err or tostring(result)
    end
  end

  -- record_outcome updates this client's ticket after its attempt.
  local function record_outcome(taken, want)
    if taken > 0 then
      head.moving_until = now + me.grace
    elseif stored and stored.offer > 0 then -- somebody took what was offered, and may announce no release
      head.moving_until = 0
    end
    if not want or me.expires <= now then
      drop(own_id)
      stored, is_mine = nil, false
      return
    end
    local is_stored = not is_mine and taken == 0 and not (stored and stored.offer > 0)
    me.want, me.demand = want, math.max(me.demand - taken, want)
    if not is_mine then
      refresh()
    end
    if not is_stored then
      me.offer, me.offer_end, me.useful = 0, 0, math.max(me.useful, taken > 0 and 1 or 0)
      store(me)
    end
    if taken > 0 then
      move_to_back(me)
    end
  end

  local function save()
    local ttl = string.format('%.0f', math.max(head.expires, head.moving_until, head.outsiders_at, now) - now)
    redis.call('PEXPIRE', key, ttl)
    redis.call('HSET', tickets, '',
      string.format('%.0f,%.0f,%.0f,%.0f,', head.last, head.moving_until, head.outsiders_at, head.expires) .. head.front,
      '+', head.second)
    redis.call('PEXPIRE', tickets, ttl)
  end

  local queue = { mode = mode }

  -- released records that a release has reached count subscribers. It gives the outsiders among them a ticket, for
  -- all free permits if other clients wait too.
  function queue.released(count)
    subscribers = gap ~= '0' and count or nil
    attempt(function()
      if (subscribers or 0) <= me.shared or now < head.outsiders_at then
        return
      end
      local front = head.front ~= own_id and load(head.front)
      local others = subscribers - me.shared - (front and front.shared or 0)
      if others > 0 and not redis.call('ZRANK', key, outsiders) then
        local demand = head.front == '' and others or huge
        local t = parse(outsiders, string.format('1,%.0f,%.0f,%.0f,%s,0,0,0,0', demand, huge, huge, gap))
        store(t)
        move_to_back(t)
      end
    end)
  end

  -- share returns how many of the free permits this client may take. For capacity, see walk.
  function queue.share(free, capacity)
    if mode == 'take' or free <= 0 then
      return free
    end
    return attempt(function()
      refresh()
      if me.offer >= me.demand and me.offer_end > now then
        return math.min(me.offer, free)
      end
      return math.max(walk(free, capacity, true), 0)
    end) or free
  end

  -- settle ends every use of the queue, and returns the status. free is what is free now. After an attempt, taken is
  -- what it got, and want is the size of the request that still waits, or nil.
  function queue.settle(free, capacity, taken, want)
    local status = attempt(function()
      if taken or mode == 'leave' then
        record_outcome(taken or 0, want)
      end
      walk(free, capacity, false)
      local rank = 0
      if is_mine then
        rank = head.front == own_id and 1 or math.max(redis.call('ZRANK', key, own_id), 1) + 1
        if head.moving_until <= now then -- in a queue that stands still, each client looks after those behind it
          sweep(rank)
        end
      end
      save()
      return string.format('%.0f,%.0f,%.0f,%.0f', rank, offer_ends and math.max(offer_ends - now, 1) or 0,
        check_at - now, math.max(head.moving_until - now, 0))
    end)
    if status then
      return status
    elseif wrote then
      pcall(save)
    end
    return is_temporary(failure) and '0,0,0,0' or '-1,0,0,0'
  end

  return queue
end
