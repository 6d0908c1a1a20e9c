// Splits the recorded bytes of an HTTP/1.1 connection into requests and their answers.

export type HttpMessage = {
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  /** Without the framing of chunks. */
  readonly body: Buffer;
  /** False if the connection ended before the body did. */
  readonly isComplete: boolean;
};

export type Exchange = {
  readonly request: HttpMessage & { readonly method: string; readonly url: string };
  readonly answer: HttpMessage & { readonly status: number };
};

type Head = { readonly words: readonly string[]; readonly headers: HttpMessage["headers"]; readonly rest: Buffer };
type Body = Pick<HttpMessage, "body" | "isComplete"> & { readonly rest: Buffer };

const LINE_END = "\r\n";
const EMPTY = Buffer.alloc(0);

const readHead = (bytes: Buffer): Head | undefined => {
  const end = bytes.indexOf(LINE_END + LINE_END);
  if (end < 0) return undefined;
  const [first = "", ...lines] = bytes.toString("latin1", 0, end).split(LINE_END);
  const headers = lines.map((line) => {
    const colon = line.indexOf(":");
    return [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()];
  });
  const rest = bytes.subarray(end + 2 * LINE_END.length);
  return { words: first.split(" "), headers: Object.fromEntries(headers), rest };
};

const readBytes = (bytes: Buffer, length: number): Body => ({
  body: bytes.subarray(0, length),
  isComplete: bytes.length >= length,
  rest: bytes.subarray(length),
});

const readChunks = (bytes: Buffer): Body => {
  const chunks: Buffer[] = [];
  let rest = bytes;
  for (let end = rest.indexOf(LINE_END); end >= 0; end = rest.indexOf(LINE_END)) {
    const size = Number.parseInt(rest.toString("latin1", 0, end), 16);
    const chunk = readBytes(rest.subarray(end + LINE_END.length), size);
    chunks.push(chunk.body);
    rest = chunk.rest.subarray(LINE_END.length);
    if (size === 0) return { body: Buffer.concat(chunks), isComplete: true, rest };
  }
  return { body: Buffer.concat(chunks), isComplete: false, rest: EMPTY };
};

/** @param usualLength of a body whose headers don't tell where it ends */
const readBody = ({ headers, rest }: Head, usualLength: number): Body =>
  headers["transfer-encoding"] === "chunked"
    ? readChunks(rest)
    : readBytes(rest, Number(headers["content-length"] ?? usualLength));

/** Returns the requests that have got an answer. What follows an upgrade is the body of its answer. */
export const exchangesOf = (sent: Buffer, received: Buffer): Exchange[] => {
  const exchanges: Exchange[] = [];
  let [requestHead, answerHead] = [readHead(sent), readHead(received)];
  while (requestHead !== undefined && answerHead !== undefined) {
    const [method = "", url = ""] = requestHead.words;
    const status = Number(answerHead.words[1]);
    const { rest: nextRequests, ...requestBody } = readBody(requestHead, 0);
    const isEmpty = method === "HEAD" || status === 204 || status === 304;
    const { rest: nextAnswers, ...answerBody } = isEmpty
      ? readBytes(answerHead.rest, 0)
      : readBody(answerHead, answerHead.rest.length);
    exchanges.push({
      request: { method, url, headers: requestHead.headers, ...requestBody },
      answer: { status, headers: answerHead.headers, ...answerBody },
    });
    [requestHead, answerHead] = [readHead(nextRequests), readHead(nextAnswers)];
  }
  return exchanges;
};
