#!lua name=history
-- Changes one key of each type. Retrying a step has no effect.
redis.register_function('step', function(keys, arguments)
  local last, text, list, set, sorted, hash, stream, estimate, session, former = unpack(keys)
  local n, soon, late = tonumber(arguments[1]), arguments[2], 4102444800000
  if redis.call('SET', last, n, 'GET') == arguments[1] then return 0 end
  redis.call('APPEND', text, n)
  redis.call('RPUSH', list, n, 'x')
  redis.call('LPOP', list)
  redis.call('SADD', set, n)
  redis.call('ZINCRBY', sorted, n, 'member' .. n % 3)
  redis.call('HINCRBY', hash, 'field' .. n % 5, n)
  redis.call('PFADD', estimate, n)
  redis.pcall('XGROUP', 'CREATE', stream, 'group', '0', 'MKSTREAM')
  redis.call('XADD', stream, n .. '-1', 'field', n)
  redis.call('XADD', stream, n .. '-2', 'field', n)
  redis.call('XREADGROUP', 'GROUP', 'group', 'consumer' .. n % 2, 'STREAMS', stream, '>')
  redis.call('XACK', stream, 'group', n .. '-1')
  -- Avoid RENAME: on a migrating slot, Valkey aborts a script that deletes and recreates a key.
  redis.call('COPY', session, former, 'REPLACE')
  -- A sliding expiry, whose original deadline passes long before the restore.
  redis.call('SET', session, n, 'PXAT', soon)
  redis.call('PEXPIREAT', session, late)
  -- MIGRATE can shift an expiry by a millisecond, which would differ from the model cluster.
  redis.call('PERSIST', session)
  return 1
end)
