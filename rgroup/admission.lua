-- admission.lua: decide when a new member gets its share. It follows roster.lua; doc.go has the rule.
--
-- KEYS[1]  group   its field 'liveness' has one line for each member: 'client joined heard'. These
--                  are the times of its first and last heartbeat, and joined is 0 once it is
--                  admitted. A member without a line, as in format 3, counts as
--                  admitted and alive
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   KEYS[1], in admit      Publishes  nothing
-- Repeat   safe: an admission is final, and a repeated heartbeat isn't recorded
local reply_timeout = 1000 -- ms in which some admitted member replies to a join, if any is alive

local liveness, latest = {}, 0
for client, joined, heard in string.gmatch(redis.call('HGET', group, 'liveness') or '', '(%S+) (%d+) (%d+)\n') do
  liveness[client] = { joined = tonumber(joined), heard = tonumber(heard) }
  latest = math.max(latest, liveness[client].heard)
end

-- record_heartbeat notes that a member is alive. A join counts as later than all earlier heartbeats,
-- even if the clock disagrees.
local function record_heartbeat(client, is_join)
  local at = math.max(now, is_join and latest + 1 or latest)
  local joined = liveness[client] and liveness[client].joined or 0
  liveness[client] = { joined = is_join and at or joined, heard = at }
end

-- admit admits the members that have waited long enough. It returns 'client client …' for those that
-- still wait, and the time in ms until the reply timeout of the caller's join, or nil.
local function admit(caller)
  local present, all_heard, admitted_heard, last_join = {}, math.huge, 0, 0
  for _, m in ipairs(members) do
    local l = liveness[m.client]
    if m.list ~= left and not l then
      admitted_heard = math.huge
    elseif m.list ~= left then
      present[#present + 1] = m.client
      all_heard, last_join = math.min(all_heard, l.heard), math.max(last_join, l.joined)
      admitted_heard = l.joined == 0 and math.max(admitted_heard, l.heard) or admitted_heard
    end
  end
  local lines, waiting, timeout = {}, {}, nil
  for i, client in ipairs(present) do
    local l = liveness[client]
    local remaining = l.joined + reply_timeout - now
    local is_alone = remaining <= 0 and admitted_heard < l.joined
    if l.heard >= last_join and (all_heard >= l.joined or is_alone) then
      l.joined = 0
    elseif l.joined > 0 then
      waiting[#waiting + 1] = client
      timeout = client == caller and remaining > 0 and remaining or timeout
    end
    lines[i] = string.format('%s %.0f %.0f\n', client, l.joined, l.heard)
  end
  redis.call('HSET', group, 'liveness', table.concat(lines))
  return table.concat(waiting, ' '), timeout
end
