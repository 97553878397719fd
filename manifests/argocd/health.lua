-- Argo CD health check for ValkeyCluster. Add this script to the argocd-cm ConfigMap under the key
-- resource.customizations.health.valkey.io_ValkeyCluster
local status = obj.status or {}
local conditions = {}
for _, condition in ipairs(status.conditions or {}) do
  if condition.status == "True" then
    conditions[condition.type] = condition
  end
end
local function health(word, message)
  return { status = word, message = message or "Waiting for the operator" }
end
-- The status still describes an earlier spec.
if status.observedGeneration ~= obj.metadata.generation then
  return health("Progressing")
end
if conditions.Stalled then
  return health("Degraded", conditions.Stalled.message)
end
-- A Ready cluster can have a problem that does not affect clients, such as a rejected setting.
if conditions.Degraded then
  return health("Degraded", conditions.Degraded.message)
end
if conditions.Paused then
  return health("Suspended", conditions.Paused.message)
end
if conditions.Ready then
  return health("Healthy", conditions.Ready.message)
end
return health("Progressing", status.message)
