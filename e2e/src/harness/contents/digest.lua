-- Returns the type of KEYS[1], its expiry, a digest of its value, and the first and the last expiry of its hash fields.
-- Times are in milliseconds since 1970, and -1 means never. Returns nil if the key does not exist.
local key = KEYS[1]
local kind = redis.call('TYPE', key).ok
local digest, first_field_expiry, last_field_expiry = '', -1, -1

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

if kind == 'none' then
  return nil
elseif kind == 'string' then
  add(redis.call('GET', key))
elseif kind == 'list' then
  for index = 0, redis.call('LLEN', key) - 1 do add(redis.call('LINDEX', key, index)) end
elseif kind == 'set' then
  add(sorted(redis.call('SMEMBERS', key)))
elseif kind == 'zset' then
  -- Score formatting differs between Valkey versions.
  local items = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
  for at = 1, #items, 2 do add({ items[at], string.format('%.17g', tonumber(items[at + 1])) }) end
elseif kind == 'hash' then
  local fields, expiries = sorted(redis.call('HKEYS', key)), {}
  -- A hash whose fields have all expired remains until the primary deletes it.
  if #fields == 0 then return nil end
  for _, field in ipairs(fields) do
    local expiry = redis.pcall('HPEXPIRETIME', key, 'FIELDS', 1, field)[1] or -1
    add({ field, redis.call('HGET', key, field), expiry })
    if expiry >= 0 then table.insert(expiries, expiry) end
  end
  first_field_expiry = sorted(expiries)[1] or -1
  last_field_expiry = expiries[#fields] or -1
elseif kind == 'stream' then
  add(redis.call('XRANGE', key, '-', '+'))
  local stream = redis.call('XINFO', 'STREAM', key)
  for at = 1, #stream, 2 do
    if stream[at] == 'last-generated-id' then add(stream[at + 1]) end
  end
  for _, group in ipairs(redis.call('XINFO', 'GROUPS', key)) do
    add({ group[2], group[4], group[6], group[8], redis.call('XPENDING', key, group[2]) })
  end
else
  return redis.error_reply('cannot compare ' .. key .. ', which has the type ' .. kind)
end
return { kind, redis.call('PEXPIRETIME', key), digest, first_field_expiry, last_field_expiry }
