-- Writes one key of each type whose name begins with KEYS[1], with ARGV[1] elements each.
local key, size = KEYS[1], tonumber(ARGV[1])
local later = 4102444800000
redis.call('SET', key .. ':string', string.rep('text\0\255', size))
redis.call('SET', key .. ':number', size, 'PXAT', later)
redis.call('SETBIT', key .. ':bits', size * 8, 1)
redis.call('GEOADD', key .. ':places', 13.36, 38.11, 'here')
for n = 1, size do
  redis.call('RPUSH', key .. ':list', 'item' .. n)
  redis.call('SADD', key .. ':numbers', n)
  redis.call('SADD', key .. ':set', 'member' .. n)
  redis.call('ZADD', key .. ':sorted', n / 4, 'member' .. n)
  redis.call('HSET', key .. ':hash', 'field' .. n, n)
  redis.call('PFADD', key .. ':estimate', n)
  redis.call('XADD', key .. ':stream', n .. '-1', 'field', n)
end
redis.call('PEXPIREAT', key .. ':set', later + size)
redis.call('XGROUP', 'CREATE', key .. ':stream', 'group', '0')
redis.call('XREADGROUP', 'GROUP', 'group', 'consumer', 'COUNT', 3, 'STREAMS', key .. ':stream', '>')
redis.call('XACK', key .. ':stream', 'group', '1-1')
-- Hash field TTLs require Valkey 9.0 or later.
redis.pcall('HPEXPIREAT', key .. ':hash', later, 'FIELDS', 1, 'field1')
return 1
