// Node.js 26 aborts the process if it resets or destroys an HTTP/2 stream while it parses frames of that connection. A reset can
// then free a stream twice, and a destroyed stream can be asked for its trailers. Any listener of a stream runs at such a time,
// and so does any promise that it resolves. So resets wait for the next turn of the event loop, as does the end of such a stream.
import { subscribe } from "node:diagnostics_channel";
import type { Http2Stream } from "node:http2";

export const resetStream = (stream: Http2Stream, code?: number): void => {
  const { close, destroy } = Object.getPrototypeOf(stream) as Http2Stream;
  setImmediate(() => {
    if (stream.closed || stream.destroyed) return;
    stream.destroy = (error) => {
      setImmediate(() => destroy.call(stream, error));
      return stream;
    };
    close.call(stream, code);
  });
};

let isSubscribed = false;

/** Makes `close` of all later streams of this thread use `resetStream`, because grpc-js calls it too. */
export const deferResets = (): void => {
  if (isSubscribed) return;
  isSubscribed = true;
  for (const side of ["client", "server"])
    subscribe(`http2.${side}.stream.created`, (message) => {
      const { stream } = message as { readonly stream: Http2Stream };
      stream.close = (code) => resetStream(stream, code);
    });
};
