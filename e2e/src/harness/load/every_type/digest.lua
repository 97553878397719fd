-- Returns a digest of the type, TTL and content of KEYS[1].
local key = KEYS[1]
local kind = redis.call('TYPE', key).ok
local digest = ''

local function add(value)
  if type(value) == 'table' then
    for _, item in ipairs(value) do add(item) end
  else
    digest = redis.sha1hex(digest .. tostring(value))
  end
end

local function sorted(items)
  table.sort(items)
  return items
end

add({ kind, redis.call('PEXPIRETIME', key) })
if kind == 'string' then
  add(redis.call('GET', key))
elseif kind == 'list' then
  for index = 0, redis.call('LLEN', key) - 1 do add(redis.call('LINDEX', key, index)) end
elseif kind == 'set' then
  add(sorted(redis.call('SMEMBERS', key)))
elseif kind == 'zset' then
  -- Score formatting differs between Valkey versions.
  for _, item in ipairs(redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')) do add(tonumber(item) or item) end
elseif kind == 'hash' then
  for _, field in ipairs(sorted(redis.call('HKEYS', key))) do
    add({ field, redis.call('HGET', key, field), redis.pcall('HPEXPIRETIME', key, 'FIELDS', 1, field)[1] or -1 })
  end
elseif kind == 'stream' then
  add(redis.call('XRANGE', key, '-', '+'))
  for _, group in ipairs(redis.call('XINFO', 'GROUPS', key)) do
    add({ group[2], group[4], group[6], group[8], redis.call('XPENDING', key, group[2]) })
  end
end
return digest
