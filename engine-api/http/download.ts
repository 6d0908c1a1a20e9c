// Downloads what a client names by its URL, through the proxy of the agent.
import { type ErrorCode, fieldError } from "#base/errors.ts";

const MAX_SILENCE_MS = 60_000;

/** @param codeOf the code of the error for a status, or for 0 if there was no answer */
export const download = async (
  field: string,
  url: string,
  signal: AbortSignal,
  codeOf: (status: number) => ErrorCode,
): Promise<AsyncIterable<Uint8Array>> => {
  const failure = (status: number, reason: string): Error => fieldError(codeOf(status), field, reason, "Check the URL");
  if (!URL.canParse(url)) throw failure(0, `${url} is not a URL`);
  const { createHttpClient, failureText } = await import("#base/node/http-client.ts");
  const get = createHttpClient({
    limitMs: MAX_SILENCE_MS,
    followsRedirects: true,
    explain: (cause) => failure(0, `can't download ${url}: ${failureText(cause)}`),
  });
  const { status, body, discard } = await get(new URL(url), { signal, maxSilenceMs: MAX_SILENCE_MS });
  if (status >= 200 && status < 300) return body;
  discard();
  throw failure(status, `${url} answered ${status}`);
};
