// Tells a client the truth if its task closes the connection before the end of an answer.
//
// Without any answer, HAProxy would close the client's connection or refuse its stream, which lets the client repeat the request. So a
// request that is not idempotent gets 502. A rule waits for the task's first headers, and runs a script if the connection ends before them.
// That costs almost nothing, but the rule can't look past an interim answer (1xx), and HAProxy 2.6 skips it during an upload.
//
// Such requests are *watched*: their backend has a filter, which runs a script at the end of every request. The filter also makes up for
// two faults of older versions: HAProxy 2.6 ends a truncated answer like a complete one in HTTP/2, and before 3.0 it has no lingering close.
import { found, inFolder } from "./syntax.ts";

export const BAD_GATEWAY =
  "502: the task has closed the connection, has sent too large headers, or does not speak HTTP on this port. See tsctl service logs.";

export const UNANSWERED_FILE = "unanswered.lua";

/** An empty file. In memory, this map has the pools that have sent an interim answer unasked, such as 103 Early Hints. */
export const INTERIM_FILE = "interim.map";

/** Like INTERIM_FILE, for the pools that have sent an answer of unknown length. */
export const STREAMING_FILE = "streaming.map";

/** Below this rate of a frontend, a pool is watched before it is known to need that. */
export const CHEAP_PER_SECOND = 200;

/** How long a client has to read an error, before the rest of its upload resets the connection. */
const LINGER_MS = 1_000;

/**
 * If the client has given up, HAProxy has closed the connection itself, and the task is not to blame. A task that refuses a stream has not
 * processed it, but HAProxy tells that only from 3.0 on.
 */
export const UNANSWERED_SCRIPT: string = `
local REFUSED_STREAM = 7

local function answer(txn)
  local is_refused = txn.f.bs_rst_code and txn.f:bs_rst_code() == REFUSED_STREAM
  if is_refused or txn.res:may_recv() then return end
  txn:set_var("txn.replaced", 1)
  txn:done(txn:reply({
    status = 502,
    headers = { ["content-type"] = { "text/plain" }, ["cache-control"] = { "no-store" } },
    body = "${BAD_GATEWAY}\\n",
  }))
end

core.register_action("unanswered", { "tcp-res" }, function(txn)
  if txn.res:input() > 0 then return act.CONTINUE end
  if txn.res:may_recv() then return act.YIELD end
  local has_client_left = txn.req:output() == 0 and not txn.req:may_recv()
  if not has_client_left then answer(txn) end
  return act.CONTINUE
end)

core.register_action("note_interim", { "tcp-res" }, function(txn)
  core.set_map("${inFolder(INTERIM_FILE)}", txn:get_var("txn.backend"), "1")
end)

local Watch = { id = "watch", flags = filter.FLT_CFG_FL_HTX }
Watch.__index = Watch
function Watch:new() return setmetatable({}, self) end

function Watch:linger(txn)
  if not txn:get_var("txn.lingers") then return filter.CONTINUE end
  local now = txn.f:date(0, "ms")
  self.deadline = self.deadline or now + ${LINGER_MS}
  local left = self.deadline - now
  if left <= 0 or left > ${LINGER_MS} then return filter.CONTINUE end
  filter.wake_time(left)
  return filter.WAIT
end

function Watch:end_analyze(txn, channel)
  if not channel:is_resp() then return filter.CONTINUE end
  if self.has_ended then return self:linger(txn) end
  self.has_ended = true
  -- After the action, a stream with a filter would wait for the task forever.
  if txn:get_var("txn.replaced") then return filter.ERROR end
  if not txn:get_var("txn.answered") then answer(txn) end
  return self:linger(txn)
end
core.register_filter("watch", Watch, function(class) return class end)

local Body = { id = "watch_body", flags = Watch.flags, new = Watch.new, linger = Watch.linger }
Body.__index = Body
function Body:http_headers(txn, message)
  if not txn:get_var("txn.streamed") then return end
  -- HTTP/2 has no status 101, so it makes HAProxy reset the stream. The second reply only restores the status in logs and counters.
  self.replies = { 101, txn:get_var("txn.answered") }
  filter.register_data_filter(self, message.channel)
end
-- Without this function, HAProxy miscounts the forwarded bytes.
function Body:http_payload() end
function Body:http_end() self.replies = nil end
function Body:end_analyze(txn, channel)
  local status = self.replies and channel:is_resp() and table.remove(self.replies, 1)
  if status then txn:done(txn:reply({ status = status })) end
  return Watch.end_analyze(self, txn, channel)
end
core.register_filter("watch_body", Body, function(class) return class end)
`;

const before = (version: string, rules: string, otherwise = ""): string => `
.if version_before(${version})
  ${rules}
.else
  ${otherwise}
.endif`;

export const LOAD_UNANSWERED: string = `lua-load-per-thread ${inFolder(UNANSWERED_FILE)}`;

/** RFC 9110, section 9.2.2 */
const IS_IDEMPOTENT = "{ method GET HEAD PUT DELETE OPTIONS TRACE }";

const INTERIM_POOL = `var(txn.backend),map_str(${inFolder(INTERIM_FILE)})`;
const STREAMING_POOL = `var(txn.backend),map_str(${inFolder(STREAMING_FILE)})`;
const IS_HTTP2 = "{ fc_http_major 2 }";

/** For a frontend. The third line never matches: it only sets the variable for the fourth, which finds a body that is still to come. */
export const watchRules = (backend: string): string => `acl watched ${INTERIM_POOL} -m found
  acl watched req.fhdr_cnt(content-length) eq 0
  acl watched req.body_len,set-var(txn.received) -m int lt 0
  acl watched req.hdr_val(content-length),sub(txn.received) gt 0
  use_backend ${backend} if !${IS_IDEMPOTENT} watched || ${found("req.fhdr(expect)")}
  ${before(
    "2.7",
    `acl may_stream fe_req_rate lt ${CHEAP_PER_SECOND}
  acl may_stream ${STREAMING_POOL} -m found
  acl may_stream stopping
  use_backend ${backend} if ${IS_HTTP2} may_stream`,
  )}`;

/** The body has no length, but a marked end. One that ends with its connection always looks complete. */
const STREAMED = `acl delimited res.fhdr(transfer-encoding) -m found
  acl delimited res.ver -m beg 2`;
const IS_STREAMED = `${IS_HTTP2} !${found("res.fhdr(content-length)")} delimited`;

const NOTE_STREAMING = `${STREAMED}
  http-response set-map(${inFolder(STREAMING_FILE)}) %[var(txn.backend)] 1 if ${IS_STREAMED} !${found(STREAMING_POOL)}`;

const WATCH_BODY = `filter lua.watch_body
  ${STREAMED}
  http-response set-var(txn.streamed) int(1) if ${IS_STREAMED}`;

const LINGER = `acl large req.hdr_val(content-length) gt 65536
  acl large req.fhdr(transfer-encoding) -m found
  http-request set-var(txn.large) int(1) if !${IS_HTTP2} large
  http-after-response set-header connection close if { status ge 400 } ${found("var(txn.large),set-var(txn.lingers)")}`;

const NOTE_ANSWER = "http-after-response set-var(txn.answered) status if { status 101 200:999 }";

export type Requests = "plain" | "watched" | "grpc";

/** For a backend. Clients of gRPC know a truncated answer by its missing trailers. */
export const WATCH: Readonly<Record<Requests, string>> = {
  plain: "",
  watched: `${NOTE_ANSWER}${before("2.7", WATCH_BODY, "filter lua.watch")}${before("3.0", LINGER)}`,
  grpc: `${NOTE_ANSWER}\n  filter lua.watch`,
};

/**
 * While a condition waits, HAProxy 2.6 may pass the task's close to a client that still sends, ahead of the answer. So watched
 * requests wait in the script.
 */
const AWAIT_HEADERS = `tcp-response content accept if { status ge 200 }
  tcp-response content lua.note_interim if { status 100 102:199 } !${found(INTERIM_POOL)}
  tcp-response content accept if ${found("status")}`;

/** For a backend. The delay is the longest possible one, so that only the other timeouts limit a request. */
export const unansweredRules = (requests: Requests): string => `tcp-response inspect-delay 24d
  ${requests === "plain" ? AWAIT_HEADERS : ""}
  tcp-response content lua.unanswered unless ${IS_IDEMPOTENT}
  ${WATCH[requests]}
  ${requests === "grpc" ? "" : before("2.7", NOTE_STREAMING)}`;
