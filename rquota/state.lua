-- state.lua: how the scripts of a quota read and write it. All times are microseconds of the server's clock.
--
-- KEYS[1]  quota   string: 'quota', the end of its pause or 0, and for each limit its name, what is used of it, as of
--                  when, and when that usage is gone; all separated by spaces
-- ARGV     five for each limit, where the script says; see read_limits
--
-- Returns  nothing: this file only defines functions
-- Writes   through store: KEYS[1], which expires with its last usage or pause      Publishes  nothing
-- Repeat   see the script that follows
local not_a_quota = 'WRONGTYPE holdfast: a string that is not a quota'
local century = 3155760000000000 -- no time is further ahead, so that all are exact

-- parse returns the end of the pause, and by name the usages that still count. It returns nil for another value.
local function parse(value, now)
  local paused_until, rest = string.match(value or 'quota 0', '^quota (%d+)(.*)$')
  local usages = {}
  for name, used, at, ends in string.gmatch(rest or '', ' (%S+) (%d+%.%d+) (%d+) (%d+)') do
    ends = tonumber(ends)
    if ends > now then
      usages[name] = { used = tonumber(used), at = tonumber(at), ends = ends }
    end
  end
  return paused_until and tonumber(paused_until), usages
end

local function window_end(limit, time)
  return time - math.fmod(time, limit.period) + limit.period
end

-- end_of returns when the usage of a limit is gone.
local function end_of(limit)
  if limit.is_window and limit.used > 0 then
    return window_end(limit, limit.at)
  end
  return limit.at + math.ceil(limit.used * limit.period / limit.n)
end

-- read_limits returns the caller's limits, with their usages. From args[first] on, each has a name, n, a period, a
-- burst that is 0 for a window, and a cost. A usage ends when this limit or the one that stored it says so.
local function read_limits(args, first, usages, now)
  local limits = {}
  for i = first, #args, 5 do
    local n, is_window, usage = tonumber(args[i + 1]), args[i + 3] == '0', usages[args[i]]
    local limit = {
      name = args[i], n = n, period = tonumber(args[i + 2]), is_window = is_window,
      capacity = is_window and n or tonumber(args[i + 3]), cost = tonumber(args[i + 4]), used = 0, at = now, ends = now,
    }
    if usage then
      limit.used, limit.at = usage.used, usage.at
      limit.ends = math.min(usage.ends, end_of(limit))
    end
    limits[#limits + 1] = limit
  end
  return limits
end

-- used_at returns what is used of a limit at a time that isn't before limit.at.
local function used_at(limit, time)
  if time >= limit.ends then
    return 0
  elseif limit.is_window then
    return limit.used
  end
  return math.max(limit.used - (time - limit.at) * limit.n / limit.period, 0)
end

-- charge moves a limit on to time, and adds its cost, which may be negative.
local function charge(limit, time, usages, now)
  limit.used, limit.at = math.max(used_at(limit, time) + limit.cost, 0), time
  limit.ends = math.min(end_of(limit), now + century)
  usages[limit.name] = limit
end

local function store(paused_until, usages, now)
  local ends = math.max(paused_until, now)
  local value = paused_until > now and string.format('quota %.0f', paused_until) or 'quota 0'
  for name, usage in pairs(usages) do
    value = value .. string.format(' %s %.12f %.0f %.0f', name, usage.used, usage.at, usage.ends)
    ends = math.max(ends, usage.ends)
  end
  redis.call('SET', KEYS[1], value, 'PX', string.format('%.0f', math.ceil((ends - now) / 1000) + 1))
end
