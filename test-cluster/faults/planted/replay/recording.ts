// Records what the managers answer to `tsctl net why`, and stores it in one compressed JSON file for each case.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { brotliCompressSync, brotliDecompressSync, constants } from "node:zlib";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { ControlDefinition, Probe, ProbeResult } from "#proto/gen/control.ts";
import { type TraceInput, TraceOutput, TraceStart } from "#proto/gen/trace.ts";

export const RECORDINGS = join(import.meta.dirname, "../recordings");

export type Reply = {
  /** Since the call began. For the last replies of a trace: since the client has asked it to finish. */
  readonly afterMs: number;
  readonly isAfterFinish?: boolean;
  readonly message: object;
};

/** Each probe counts as a call of its own, because timing decides which probes share a request. */
export type Call = {
  readonly method: string;
  readonly request: object;
  replies: Reply[];
  /** Absent if the client has cancelled the call. */
  end?: { readonly afterMs: number; readonly error?: Pick<TswarmError, "code" | "message"> };
};

export type Recording = { readonly startedAt: number; readonly tookMs: number; calls: Call[] };

type Codec = { fromPartial(message: object): object };
type Method = { readonly requestType: Codec; readonly responseType: Codec; readonly responseStream: boolean };

export const methodOf = (name: string): Method => {
  if (name === "probe") return { requestType: Probe, responseType: ProbeResult, responseStream: true };
  if (name === "trace") return { requestType: TraceStart, responseType: TraceOutput, responseStream: true };
  return (ControlDefinition.methods as Record<string, Method>)[name]!;
};

/** Runs `examine` with a client that records its calls. */
export const record = async <T>(
  control: Control,
  examine: (control: Control) => Promise<T>,
): Promise<{ result: T; recording: Recording }> => {
  const calls: Call[] = [];
  const begin = (method: string, request: object) => {
    const call: Call = { method, request, replies: [] };
    calls.push(call);
    let since = performance.now();
    let isAfterFinish = false;
    const afterMs = (): number => Number((performance.now() - since).toFixed(1));
    return {
      reply: (message: object) => call.replies.push({ afterMs: afterMs(), isAfterFinish, message }),
      finish() {
        since = performance.now();
        isAfterFinish = true;
      },
      end(thrown?: unknown) {
        const error = thrown === undefined ? undefined : TswarmError.from(thrown);
        call.end = { afterMs: afterMs(), ...(error && { error: { code: error.code, message: error.message } }) };
      },
    };
  };
  async function* follow<M extends object>(
    call: () => ReturnType<typeof begin>,
    stream: AsyncIterable<M>,
    signal?: AbortSignal,
  ) {
    try {
      for await (const message of stream) {
        call().reply(message);
        yield message;
      }
      call().end();
    } catch (error) {
      if (!signal?.aborted) call().end(error);
      throw error;
    }
  }
  const special: Pick<Control, "probe" | "trace"> = {
    async *probe(request, options) {
      const probes = request.probes.map((probe) => begin("probe", probe));
      for await (const result of control.probe(request, options)) {
        probes[result.index]!.reply({ ...result, index: 0 });
        yield result;
      }
    },
    trace(inputs, options) {
      let call: ReturnType<typeof begin>;
      async function* noted(): AsyncGenerator<TraceInput> {
        for await (const each of inputs) {
          if (each.input?.$case === "start") call = begin("trace", each.input.value);
          else call.finish();
          yield each;
        }
      }
      return follow(() => call, control.trace(noted(), options), options?.signal);
    },
  };
  const plain = (method: string) => (request: object, options?: { signal?: AbortSignal }) => {
    const call = begin(method, request);
    const answer = Reflect.get(control, method)(request, options);
    if (methodOf(method).responseStream) return follow(() => call, answer, options?.signal);
    return answer.then((message: object) => {
      call.reply(message);
      return message;
    });
  };
  const methods = Object.keys(ControlDefinition.methods).map((method) => [method, plain(method)]);
  const startedAt = Date.now();
  const result = await examine({ ...Object.fromEntries(methods), ...special });
  return { result, recording: { startedAt, tookMs: Date.now() - startedAt, calls } };
};

export const fileNameOf = (caseName: string): string =>
  `${caseName.replace(/[^a-zA-Z0-9]+/g, (text) => (/^:? $/.test(text) ? "-" : "_".repeat(text.length)))}.json.br`;

/** @param folder of the cluster. Its path is left out, like that of the project */
export const writeRecording = (caseName: string, recording: Recording, folder: string): void => {
  const text = JSON.stringify(recording, function (key, value) {
    // Only `--watch` reads the times of observations, and they don't compress.
    if (key === "timeUs") return undefined;
    return this[key] instanceof Uint8Array ? { $bytes: Buffer.from(this[key]).toString("base64") } : value;
  });
  const portable = text.replaceAll(folder, "/cluster").replaceAll(join(RECORDINGS, "../../.."), "/project");
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9 };
  writeFileSync(join(RECORDINGS, fileNameOf(caseName)), brotliCompressSync(portable, { params }));
};

/** Fields that the messages have gained since then get their default values. */
export const readRecording = (caseName: string): Recording => {
  const text = brotliDecompressSync(readFileSync(join(RECORDINGS, fileNameOf(caseName)))).toString();
  const recording: Recording = JSON.parse(text);
  const withBytes = (message: object): object =>
    JSON.parse(JSON.stringify(message), (_, value) =>
      value?.$bytes === undefined ? value : Buffer.from(value.$bytes, "base64"),
    );
  const calls = recording.calls.map((call) => {
    const { requestType, responseType } = methodOf(call.method);
    const isPlain = call.method === "trace" || call.method === "probe";
    const replies = call.replies.map((reply) => ({
      ...reply,
      message: responseType.fromPartial(isPlain ? reply.message : withBytes(reply.message)),
    }));
    return { ...call, request: requestType.fromPartial(call.request), replies };
  });
  return { ...recording, calls };
};
