-- correct.lua: the operations that correct the costs of a grant, and that reset a quota. They follow acquire.lua.
--
-- KEYS[1]  quota    see state.lua
-- ARGV     of correct, for each correction: the epoch, the count and the time of the charge that it refunds; then a
--          limit, whose cost is negative for a refund. reset has none
--
-- Returns  correct: '1:' and for each correction the limit's epoch, count and time afterwards, separated by commas
--                   2  retry: the periods of a calendar don't include now; nothing was written
--          reset: 1
-- Writes   KEYS[1]; a refund removes the notes     Publishes  nothing
-- Repeat   see record.lua

-- refundable returns how much of a refund can be granted. A window must be the one that was charged. Without the charge,
-- a rate might have been full meanwhile, and have refilled nothing. So it keeps what it has refilled since, or else
-- everything that was charged later, whichever is less.
local function refundable(limit, time, epoch, count, charged_at)
  local used = used_at(limit, time)
  if limit.kind ~= 'r' then
    return limit.epoch and limit.epoch <= epoch and used or 0
  end
  local refilled = math.max(time - charged_at, 0) * limit.n / limit.period
  return limit.epoch == epoch and math.max(used - (limit.count - count), math.min(-limit.cost - refilled, used), 0) or 0
end

-- as_stored returns the text of a limit with the spec and the end of its current usage. A grant from before a change of
-- plan, zone or billing date could otherwise move that end.
local function as_stored(quota, limit_text)
  local name, cost = string.match(limit_text, '^(%S+) %S+ (%S+)')
  local usage = quota.usages[name]
  if not usage or not usage.spec or usage.ends <= quota.now then
    return limit_text
  end
  return string.format('%s %s %s 0 %.0f %.0f %.0f', name, usage.spec, cost, usage.ends, usage.ends + usage.period, usage.ends + 2 * usage.period)
end

function operations.correct(cmd, ...)
  local quota, failure = read_quota()
  if not quota then
    return failure
  end
  local args, marks = { ... }, {}
  for i = 1, #args, 4 do
    local limit = read_limit(quota, as_stored(quota, args[i + 3]))
    if not limit then
      return 2
    end
    local time = math.max(quota.now, limit.at)
    local amount = math.max(limit.cost, -refundable(limit, time, tonumber(args[i]), tonumber(args[i + 1]), tonumber(args[i + 2])))
    if amount ~= 0 then
      charge(quota, limit, time, amount)
    end
    cmd.has_refunded = cmd.has_refunded or amount < 0
    marks[#marks + 1] = string.format('%.0f,%.0f,%.0f', limit.epoch or 0, limit.count, time)
  end
  quota.notes = not cmd.has_refunded and quota.notes or nil
  store(quota)
  return '1:' .. table.concat(marks, ',')
end

function operations.reset(cmd)
  local quota, failure = read_quota()
  if not quota then
    return failure
  end
  redis.call('PEXPIRE', KEYS[1], '0')
  cmd.has_refunded = true
  return 1
end
