// Recognises the lines in which programs complain. Logs have no common format, so this goes by words.

const REJECTION =
  /\b(denied|reject(ed|ing)|forbidden|disallowed|blocked|unauthori[sz]ed|untrusted|not (allowed|permitted|authori[sz]ed)|(authentication|login) fail\w*|too (many|large|big|long)|fatal)\b/i;
const FAILURE =
  /\b(emerg|alert|crit(ical)?|panic|err|fail(ed|ure)?|refus(ed|ing)|can't|cannot|could not|unable|not found|no such|invalid|timed out|exceeded|killed|unreachable|no route to|bad address|mismatch|unsupported|harakiri)\b|(error|exception)\b/i;
/** The line of a stack trace that has its message. */
const EXCEPTION = /^(Caused by: )?[\w.$]*(Error|Exception|\.[A-Z]\w+): \S/;
/** The other lines, whose names of functions and files may look like complaints. */
const FRAME = /^(at |File "|raise |return |throw )/;
/** What servers say about a connection without a request, such as that of a probe or a health check. */
const EMPTY_CONNECTION =
  /\bEOF\b|end of file|reset by|closed by|client (prematurely )?closed|broken pipe|unauthenticated|before auth|receive cookie|bad file descriptor|startup packet|banner exchange|role "root" does not exist/i;
/** What libraries say if they don't get through to a server. Often they don't name it. */
const UNREACHED =
  /getaddrinfo|gaierror|EAI_AGAIN|ENOTFOUND|UnknownHost|no such host|not resolve|name resolution|service not known|E?CONN(ection )?(REFUSED|RESET)|ETIMEDOUT|timed out|unreachable|no route to|(failed|unable) to connect|(not|n't) connect|certificate verify|\b(x509|SSL|TLS)/i;
/** The Common Log Format and its relatives, and the formats of uWSGI, morgan and Gin. */
const ACCESS_FORMATS = [
  /"(?<method>[A-Z]{3,10}) (?<path>[^\s?"]+)(\?[^\s"]*)? HTTP\/[\d.]+" (?<status>\d{3})\b/,
  /\] (?<method>[A-Z]{3,10}) (?<path>\/[^\s?]*)(\?\S*)? => generated [\w ()]{1,60}HTTP\/[\d.]+ (?<status>\d{3})\)/,
  /^(?<method>[A-Z]{3,10}) (?<path>\/[^\s?]*)(\?\S*)? (?<status>\d{3}) /,
  /^\[GIN\][^|]*\| +(?<status>\d{3}) +\|[^|]*\|[^|]*\| +(?<method>[A-Z]+) +"(?<path>[^?"]+)/,
];
/** An access log has escaped bytes in place of a request if the client speaks another protocol. */
const GARBLED_REQUEST = /\] "\\x[^"]{2,2000}" 400 /;
/** The fields of an access log in JSON or logfmt. */
const ACCESS_FIELDS =
  /^(?=.*?method(": ?"|=)(?<method>[A-Z]{3,10})\b)(?=.*?(ur[il]|path)(": ?"|="?)(?<path>\/[^\s?"]*))(?=.*?status(_?code)?(": ?"?|=)(?<status>\d{3})\b)/i;
/** Structured logs have fields such as "error" in every line. */
const EMPTY_FIELD = /\b\w{1,30}(": ?|=)(""|null|false|0|<nil>)(?=[\s,}]|$)/g;
const LONGEST_LINE = 2_000;

export type Access = { readonly method: string; readonly path: string; readonly status: number };

const matchOf = (line: string, formats: readonly RegExp[]): Access | undefined => {
  for (const format of formats) {
    const { method, path, status } = format.exec(line.slice(0, LONGEST_LINE))?.groups ?? {};
    if (method && path) return { method, path, status: Number(status) };
  }
  return undefined;
};

/** The request in a line of an access log. */
export const accessIn = (line: string): Access | undefined => matchOf(line, [...ACCESS_FORMATS, ACCESS_FIELDS]);

/** For a complaint. */
export const isOfUnreachedServer = (line: string): boolean => UNREACHED.test(line);

/** A complaint about more than an empty connection, or a request that has failed. */
export const showsFailure = (line: string): boolean =>
  (isComplaint(line) && !isOfEmptyConnection(line)) ||
  (accessIn(line)?.status ?? 0) >= 400 ||
  GARBLED_REQUEST.test(line);

/** Whether the program seems to turn a client away. */
export const isRejection = (line: string): boolean => REJECTION.test(line.replace(EMPTY_FIELD, ""));

export const isComplaint = (line: string): boolean =>
  (isRejection(line) || FAILURE.test(line.replace(EMPTY_FIELD, "")) || EXCEPTION.test(line.slice(0, LONGEST_LINE))) &&
  !FRAME.test(line) &&
  !matchOf(line, ACCESS_FORMATS);

export const isOfEmptyConnection = (line: string): boolean => EMPTY_CONNECTION.test(line);

/** The first or last complaint. A stack trace after the first one has the reason at its end. */
export const tellingLine = (lines: readonly string[], which: "first" | "last"): string | undefined => {
  const complaints = lines.filter(isComplaint);
  if (which === "last") return complaints.at(-1);
  return complaints.findLast((line) => EXCEPTION.test(line.slice(0, LONGEST_LINE))) ?? complaints[0];
};

/** Whether the line has this name or address, and not only a longer one. */
export const mentions = (line: string, name: string): boolean =>
  name !== "" && new RegExp(`(?<![\\w.-])${RegExp.escape(name)}(?![\\w-]|\\.\\w)`, "i").test(line);

/** All that is written like 10.0.1.5:80 or [fd00::5]:80. */
export const socketsNamedIn = (line: string): { readonly host: string; readonly port: number }[] =>
  [...line.matchAll(/(?:\b(\d{1,3}(?:\.\d{1,3}){3})|\[([\da-f:]{2,39})\]):(\d{1,5})\b/g)].map(([, v4, v6, port]) => ({
    host: v4 ?? v6!,
    port: Number(port),
  }));
