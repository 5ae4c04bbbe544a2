-- correct.lua: the operations that correct the costs of a grant, and that reset a quota. They follow acquire.lua.
--
-- KEYS[1]  quota    see state.lua
-- ARGV     of correct, for each correction: the epoch and the count of the charge that it refunds; then a limit, whose
--          cost is negative for a refund. reset has none
--
-- Returns  correct: '1:' and for each correction the limit's epoch and count afterwards, separated by commas
--                   2  retry: the periods of a calendar don't include now; nothing was written
--          reset: 1
-- Writes   KEYS[1]; a refund removes the notes     Publishes  nothing
-- Repeat   see record.lua

-- refundable returns how much of a charge can still be taken back. A window must be the one that was charged. A rate
-- keeps what was charged later: without that charge it would have overflowed meanwhile.
local function refundable(limit, time, epoch, count)
  if limit.kind ~= 'r' then
    return limit.epoch and limit.epoch <= epoch and used_at(limit, time) or 0
  end
  return limit.epoch == epoch and math.max(used_at(limit, time) - (limit.count - count), 0) or 0
end

function operations.correct(cmd, ...)
  local quota, failure = read_quota()
  if not quota then
    return failure
  end
  local args, marks = { ... }, {}
  for i = 1, #args, 3 do
    local limit = read_limit(quota, args[i + 2])
    if not limit then
      return 2
    end
    local time = math.max(quota.now, limit.at)
    local amount = math.max(limit.cost, -refundable(limit, time, tonumber(args[i]), tonumber(args[i + 1])))
    if amount ~= 0 then
      charge(quota, limit, time, amount)
    end
    cmd.has_refunded = cmd.has_refunded or amount < 0
    marks[#marks + 1] = string.format('%.0f,%.0f', limit.epoch or 0, limit.count)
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
  redis.call('PEXPIRE', KEYS[1], 0)
  cmd.has_refunded = true
  return 1
end
