-- clock.lua: the server's time, which a script reads once, and format_int.
--
-- KEYS     none
-- ARGV     none
--
-- Returns  nothing by itself
-- Writes   nothing      Publishes  nothing
-- Repeat   safe: it only reads

local clock = redis.call('TIME')
local now_text = clock[1] .. string.sub('00000' .. clock[2], -6, -4) -- in ms
-- Arithmetic converts a string at half the cost of tonumber, so frequent operations write s + 0.
local now = now_text + 0

-- format_int formats an integer without an exponent, faster than redis.call does. n must have no fraction, which
-- Lua 5.4 rejects. '%d' is faster than '%.0f' but may have only 32 bits, so a time is formatted in two parts.
local function format_int(n)
  if n < 0 or n > 2 ^ 52 then -- above that, the remainder can be inexact
    return string.format('%.0f', n)
  elseif n < 10 then
    return string.char(48 + n) -- 48 is '0'
  elseif n < 1e9 then
    return string.format('%d', n)
  end
  local low = n % 1e9
  return string.format('%d%09d', (n - low) / 1e9, low)
end
