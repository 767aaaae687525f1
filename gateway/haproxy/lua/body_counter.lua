-- A filter that aborts a request before it forwards more than txn.body_bytes_max.

local BodyCounter = { id = "body counter", flags = filter.FLT_CFG_FL_HTX }
BodyCounter.__index = BodyCounter

function BodyCounter.new()
  return setmetatable({ bytes = 0 }, BodyCounter)
end

function BodyCounter:start_analyze(_, channel)
  if not channel:is_resp() then
    filter.register_data_filter(self, channel)
  end
end

function BodyCounter:http_payload(txn, message)
  self.bytes = self.bytes + #(message:body() or "")
  if self.bytes > tonumber(txn:get_var("txn.body_bytes_max")) then
    txn:set_var("txn.body_too_large", 1)
    error("the body is too large", 0) -- HAProxy 2.6 takes filter.ERROR for a length.
  end
end

return BodyCounter
