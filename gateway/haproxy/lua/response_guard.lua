-- A filter that resets an HTTP/2 stream whose response has no length and was cut off.
--
-- HAProxy 2.6 would end that stream normally, and has no action that resets one. It does send
-- RST_STREAM with INTERNAL_ERROR when it cannot encode a response, so the filter appends such a one.

local UNENCODABLE = { status = 1000 }

local ResponseGuard = { id = "response guard", flags = filter.FLT_CFG_FL_HTX }
ResponseGuard.__index = ResponseGuard

-- Each callback costs time, so `end_analyze` is hidden except while such a response is incomplete.
function ResponseGuard.new()
  return setmetatable({ end_analyze = false }, ResponseGuard)
end

function ResponseGuard:http_headers(txn, message)
  local has_no_length = message:is_resp() and txn.f:res_fhdr_cnt("content-length") == 0
  if has_no_length and txn.f:fc_http_major() == 2 then
    self.end_analyze = nil
    filter.register_data_filter(self, message.channel) -- Only a data filter gets http_end.
  end
end

-- Forward all data. Without this callback, HAProxy loses count of it, and never frees the stream.
function ResponseGuard.http_payload() end

function ResponseGuard:http_end(_, message)
  if message:is_resp() then
    self.end_analyze = false
  end
end

function ResponseGuard.end_analyze(_, txn, channel)
  if channel:is_resp() then
    -- `done` would make this callback fail, and HAProxy would then never free the stream.
    pcall(txn.done, txn, UNENCODABLE)
  end
end

return ResponseGuard
