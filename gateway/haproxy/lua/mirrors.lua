-- Chooses the mirrors of a request. copies.lua sends to them, in the next stage.

local balancing = require("balancing")
local index = require("index")

local mirrors = {}

-- Set txn.mirrors to "SLOTS|HEADERS" if a request is copied. Both parts are separated by spaces.
-- HEADERS names those that are set for one backend, and so may be its credentials.
function mirrors.choose(rule, weighted, request)
  local slots, names = {}, {}
  for _, mirror in ipairs(request.headers.upgrade and {} or rule.mirrors) do
    local backend = index.backends[mirror.key]
    if balancing.next_phase(mirror) < (mirror.fraction or 0) and backend and backend.servers then
      slots[#slots + 1] = balancing.slot(backend)
    end
  end
  for _, verb in ipairs({ "set", "add" }) do
    for _, header in ipairs((weighted.request_headers or {})[verb] or {}) do
      names[#names + 1] = header.name:lower()
    end
  end
  if slots[1] then
    request.txn:set_var("txn.next_stage", "copier")
    request.txn:set_var("txn.mirrors", table.concat(slots, " ") .. "|" .. table.concat(names, " "))
  end
end

return mirrors
