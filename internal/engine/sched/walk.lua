-- walk.lua: who in the queue of clients gets an offer. It follows store.lua. For q, see open in queue.lua.
--
-- KEYS     see store.lua
-- ARGV     none
--
-- Returns  nothing: this file only defines functions
-- Writes   the queue      Publishes  on the channels of tickets
-- Repeat   see queue.lua

-- may_publish reports whether the ACL is known to allow a channel. Before Redis 7, a script can't find that out.
local function may_publish(channel)
  local is_known, is_allowed = pcall(redis.acl_check_cmd, 'PUBLISH', channel, '0')
  return is_known and is_allowed
end

-- publish_to returns the number of subscribers, or nil if Redis refuses the command. The queue fails instead if the ACL allows
-- only the name's shared channel: clients that race are then notified of each release, but queued clients would have to poll.
local function publish_to(q, id)
  local channel = q.channel .. ':holdfast:{' .. id .. '}'
  local reply = redis.pcall('PUBLISH', channel, '0')
  if type(reply) == 'number' then
    return reply
  end
  if may_publish(q.channel) and not may_publish(channel) then
    error(reply)
  end
  q.is_unpublished = not is_temporary(reply.err)
  if q.needs_publish then
    error(reply)
  end
end

-- notify wakes the client of a ticket, and returns false if it is certainly gone.
local function notify(q, t)
  if t == q.me or t.id == outsiders then
    return true
  end
  local is_unheard = publish_to(q, t.id) == 0 -- a refusal proves nothing about the receiver
  local should_listen = t.own == 1 -- on its own channel
  local has_left_shared = t.shared == 1 and q.subscribers == 0
  return not (is_unheard and (should_listen or has_left_shared))
end

local function make_offer(q, t, free)
  t.offer, t.offer_end = math.min(t.demand, free), q.now + t.grace
  if t.id == outsiders then -- the front is notified again, because an outsider's release makes no offer
    t.offer = t.demand
    q.head.outsiders_at, q.head.moving_until, q.head.front = q.now + q.pause, t.offer_end + q.me.grace, ''
  end
  write_ticket(q, t)
  q.check_at = math.max(q.check_at, t.offer_end)
end

-- visit handles one ticket of a walk, and returns whether it stays where it is. The last step takes every client for
-- alive: on a server that miscounts subscribers, clients would otherwise keep removing each other.
local function visit(q, id, t, free, has_moved_up, is_last_step)
  if not t or t ~= q.me and is_dead(t, q.now) then
    if id == outsiders then
      q.head.moving_until = 0
    end
    drop(q, id)
    return false
  elseif t.offer == 0 and t.useful > 0 and t.useful <= q.now then
    pass_over(q, t)
    return false
  end
  local fits = t.offer == 0 and t.want <= free
  local needs_waking = fits or has_moved_up and t.offer == 0
  if needs_waking then
    local is_gone = not notify(q, t)
    if is_gone and not is_last_step then
      drop(q, id)
      return false
    end
  end
  if fits and t ~= q.me then
    make_offer(q, t, free)
  end
  return true
end

-- walk offers free permits to the tickets in order, and notifies a new front. It returns the permits that are left, at
-- this client's ticket if to_me is set.
--
-- A limiter gives its capacity. A ticket that doesn't fit but could then holds back those behind it. And since no
-- release will move its queue, a new second is notified too: it steps in if the front doesn't.
local function walk(q, free, capacity, to_me)
  local head, me = q.head, q.me
  local at, roles = 0, { 'front', capacity and 'second' or nil } -- that no ticket has yet
  q.offer_ends = nil
  for step = 1, max_steps do
    local id = id_at(q, at)
    if not id then
      if roles[1] == 'front' then
        head.expires, head.front = 0, ''
      end
      head.second = roles[1] and '' or head.second
      return free
    end
    local t, role = read_ticket(q, id), id ~= outsiders and roles[1]
    if visit(q, id, t, free, role and id ~= head[role], step == max_steps) then
      at = at + 1
      if role then
        head[table.remove(roles, 1)] = id
      end
      if t == me and to_me then
        return free
      elseif t.offer > 0 then
        free, q.offer_ends = free - t.offer, math.min(q.offer_ends or huge, t.offer_end)
      elseif t.want <= free then -- this client, which needs no offer
        free, q.offer_ends = free - t.demand, q.now
      elseif capacity and t.want <= capacity and free > 0 then
        free, q.offer_ends = 0, t ~= me and math.min(q.offer_ends or huge, t.expires) or q.offer_ends
      end
      if free <= 0 and not roles[1] then
        return 0
      end
    end
  end
  if at < max_steps then -- the follow-up continues to remove dead tickets
    q.check_at = math.max(q.check_at, q.now + 1)
  end
  return free
end
