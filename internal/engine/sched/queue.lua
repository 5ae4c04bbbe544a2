-- queue.lua: what the scripts of locks, semaphores and limiters do with the queue of the clients that wait for one name.
-- doc.go has an example. With ticket.lua, store.lua and walk.lua it forms the module that load_queue returns, so that an
-- uncontended call defines none of their functions. A script calls open, then possibly released and share, and settle.
--
-- KEYS     see store.lua. Errors are caught, so that everything works where they are denied, and while the slot migrates
-- ARGV     two arguments that the script passes to open; see Request in request.go
--
-- Returns  nothing by itself. For the result of settle, see Status in status.go
-- Writes   the queue      Publishes  on the channels of tickets
-- Repeat   safe: the queue grants nothing. A delayed duplicate can add a ticket, which costs the others one grace,
--          or remove one, which its client adds again at its next poll

-- refresh stores this client's ticket, and adds it to the queue if necessary. Its first write needs memory: after one
-- that doesn't, Redis would let the acquire that follows run at maxmemory.
--
-- A ticket that was removed while its client waited gets its place back. It then claims no subscription, so that no
-- count of subscribers removes it again.
local function refresh(q)
  local me, stored = q.me, q.stored
  local keeps_place = stored and (stored.useful > 0 or me.useful <= q.now)
  local is_restored = not stored and q.arrival > 0
  if is_restored then
    me.own, me.shared = 0, 0
  end
  if not stored then
    publish_to(q, '') -- so that a client without that permission polls from its first wait on
  else
    me.offer, me.offer_end = stored.offer, stored.offer_end
  end
  if keeps_place and stored.useful == 0 then
    me.useful = 0
  end
  q.head.expires = math.max(q.head.expires, me.expires)
  write_ticket(q, me)
  if is_restored then
    insert(q, me, q.arrival)
  elseif not keeps_place then
    move_to_back(q, me)
  end
  q.is_refreshed = true
end

-- record_outcome updates this client's ticket after its attempt.
local function record_outcome(q, taken, want)
  local me, had_offer = q.me, q.stored and q.stored.offer > 0
  if taken > 0 then
    q.head.moving_until = q.now + me.grace
  elseif had_offer then -- somebody took what was offered, and may announce no release
    q.head.moving_until = 0
  end
  if not want or me.expires <= q.now then
    drop(q, me.id)
    q.stored, q.is_refreshed = nil, false
    return
  end
  local needs_one_write = not q.is_refreshed and taken == 0 and not had_offer
  me.want, me.demand = want, math.max(me.demand - taken, want)
  if not q.is_refreshed then
    refresh(q)
  end
  if not needs_one_write then
    me.offer, me.offer_end, me.useful = 0, 0, math.max(me.useful, taken > 0 and 1 or 0)
    write_ticket(q, me)
  end
  if taken > 0 then
    move_to_back(q, me)
  end
end

-- try runs f, unless the queue has failed before. It returns the result of f, or nil if it fails.
local function try(q, f)
  if not q.failure then
    local ok, result = pcall(function()
      if not q.head then
        read_header(q)
      end
      return f()
    end)
    if ok then
      return result
    end
    q.failure = type(result) == 'table' and result.err or tostring(result)
  end
end

-- released records that a release has reached count subscribers. It gives the outsiders among them a ticket, for
-- all free permits if other clients wait too.
local function released(q, count)
  q.subscribers = q.gap ~= '0' and count or nil
  try(q, function()
    if (q.subscribers or 0) <= q.me.shared or q.now < q.head.outsiders_at then
      return
    end
    local front = q.head.front ~= q.me.id and read_ticket(q, q.head.front)
    local others = q.subscribers - q.me.shared - (front and front.shared or 0)
    if others > 0 and not redis.call('ZRANK', q.key, outsiders) then
      local demand = q.head.front == '' and others or huge
      local t = parse_ticket(outsiders, string.format('1,%.0f,%.0f,%.0f,%s,0,0,0,0', demand, huge, huge, q.gap))
      write_ticket(q, t)
      move_to_back(q, t)
    end
  end)
end

-- share returns how many of the free permits this client may take. For capacity, see walk.
local function share(q, free, capacity)
  if q.mode == 'take' or free <= 0 then
    return free
  end
  return try(q, function()
    refresh(q)
    if q.me.offer >= q.me.demand and q.me.offer_end > q.now then
      return math.min(q.me.offer, free)
    end
    return math.max(walk(q, free, capacity, true), 0)
  end) or free
end

-- has_many_offers reports whether more offers can wait until some are taken. If every command of a burst walked past all
-- of them, Redis would fall behind, and they would lapse.
local function has_many_offers(q, free)
  local many = 16
  local id = free > many and id_at(q, many)
  local t = id and id ~= outsiders and read_ticket(q, id)
  return t and t ~= q.me and t.offer > 0 and t.offer_end > q.now
end

-- settle ends every use of the queue, and returns the status and the client's place. free is what is free now, or nil
-- if there is nothing to wait for. After an attempt, taken is what it got, and want is the size of the request that still
-- waits, or nil.
local function settle(q, free, capacity, taken, want)
  local place = 0
  local status = try(q, function()
    if taken or q.mode == 'leave' then
      record_outcome(q, taken or 0, free and want)
    end
    walk(q, free and not has_many_offers(q, free) and free or 0, capacity, false)
    if q.is_refreshed then
      place = q.head.front == q.me.id and 1 or math.max(redis.call('ZRANK', q.key, q.me.id), 1) + 1
      if q.head.moving_until <= q.now then -- in a queue that stands still, each client looks after those behind it
        sweep(q, place)
      end
    end
    write_header(q)
    local arrival = place > 0 and q.me.arrival and '@' .. q.me.arrival or ''
    local refusal = q.is_unpublished and '!' or q.head.has_silent_rival and '?' or ''
    return string.format('%s%.0f%s,%.0f,%.0f,%.0f', refusal, place, arrival,
      q.offer_ends and math.max(q.offer_ends - q.now, 1) or 0, q.check_at - q.now, math.max(q.head.moving_until - q.now, 0))
  end)
  if status and q.limit then
    pcall(list_queue, q)
  end
  if status then
    return status, place
  elseif q.wrote then
    pcall(write_header, q)
  end
  if q.needs_publish and q.is_unpublished then
    return '!0,0,0,0', 0
  end
  return is_temporary(q.failure) and '0,0,0,0' or '-1,0,0,0', 0
end

-- open returns q, the queue as one command sees it. It calls nothing. Later functions set these fields:
--
--   head, stored  see read_header
--   is_refreshed  me has replaced stored
--   me.arrival    the score that this command has given to me, if any
--   subscribers   that a release in this command has reached, if the count can be trusted
--   offer_ends    the end of the first offer; check_at is that of the last that this command made. See Status
--   is_unpublished  Redis has refused a PUBLISH, for a reason that won't pass
--   wrote         a ticket was written
--   failure       the first error
--
-- The script may set wakes_front, so that the front is notified although nothing is offered to it. It may set
-- needs_publish, so that the queue fails if Redis refuses a PUBLISH, and its clients race.
local function open(key, request, now)
  local mode, gap, pause, clustered, limit, arrival, ticket, id_length, names =
    string.match(request, '^(%a+) (%d+) (%d+) ([01]) (%d+) (%d+) (%S+) (%d+) (.*)$')
  local me = parse_ticket(string.sub(names, 1, tonumber(id_length)), ticket)
  me.useful, me.expires = now + me.useful, now + me.expires
  return {
    released = released, share = share, settle = settle,
    key = key, tickets = key .. ':tickets', channel = string.sub(names, #me.id + 1), limit = limit ~= '0' and limit,
    mode = mode, gap = gap, pause = pause, clustered = clustered == '1', me = me, now = now, check_at = now,
    arrival = tonumber(arrival),
  }
end

return { open = open }
