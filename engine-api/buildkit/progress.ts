// Describes a build as BuildKit does: as steps that begin and end.
import { randomBytes } from "node:crypto";
import { StatusResponse, type Timestamp, Vertex } from "#proto/gen/buildkit-control.ts";
import type { BuildImageResponse } from "#proto/gen/node.ts";

type Output = NonNullable<BuildImageResponse["output"]>;

export type Progress = {
  /** Begins something that is no step of the Dockerfile. It ends with the next one, or with the first step. */
  begin(name: string): void;
  /** Passes on the files of the build, and shows their size in a step. */
  transfer(files: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): AsyncIterable<Uint8Array>;
  /** Shows a message of the builder. */
  show(output: Output, stepId?: number): void;
  /** Ends all steps. */
  end(error: string): void;
};

const STREAMS = { stdout: 1, stderr: 2 };
/** The size of the context is reported after this many bytes. */
const REPORT_BYTES = 4 << 20;

/** @param ms since the epoch */
export const timestampOf = (ms: number): Timestamp => ({ seconds: Math.floor(ms / 1000), nanos: (ms % 1000) * 1e6 });

const now = (): Timestamp => timestampOf(Date.now());

/** @param names those of the image */
export const createProgress = (names: readonly string[], emit: (status: StatusResponse) => void): Progress => {
  /** By their ids. 0 is that of `begin`, and -1 that of `transfer`. */
  const open = new Map<number, Vertex>();
  let failed = 0;
  const send = (status: Parameters<typeof StatusResponse.fromPartial>[0]): void =>
    emit(StatusResponse.fromPartial(status));

  const end = (id: number, result: Partial<Vertex> = {}): void => {
    if (open.has(id)) send({ vertexes: [{ ...open.get(id), completed: now(), ...result }] });
    open.delete(id);
  };
  const begin = (name: string, id = 0): void => {
    end(0);
    // Clients show several builds together, and merge steps that have the same digest.
    const step = Vertex.fromPartial({ digest: `sha256:${randomBytes(32).toString("hex")}`, name, started: now() });
    open.set(id, step);
    send({ vertexes: [step] });
  };
  /** Shows or updates a line below a step. */
  const note = (step: Vertex | undefined, id: string, current: number, isCompleted: boolean): void => {
    if (step === undefined) return;
    const times = { started: step.started, timestamp: now(), completed: isCompleted ? now() : undefined };
    send({ statuses: [{ id, vertex: step.digest, current, ...times }] });
  };

  return {
    begin,
    end(error) {
      for (const id of open.keys()) end(id, { error: id === failed ? error : "context canceled" });
    },
    async *transfer(files) {
      end(-1);
      begin("[internal] load build context", -1);
      const step = open.get(-1);
      let bytes = 0;
      for await (const piece of files) {
        if ((bytes % REPORT_BYTES) + piece.length >= REPORT_BYTES) note(step, "transferring context:", bytes, false);
        bytes += piece.length;
        yield piece;
      }
      note(step, "transferring context:", bytes, true);
      if (open.get(-1) === step) end(-1);
    },
    show({ $case, value }, id = 0) {
      if ($case === "step") begin(`[${value.number}/${value.count}] ${value.instruction}`, id);
      if ($case === "layer" || $case === "cachedLayer") end(id, { cached: $case === "cachedLayer" });
      if ($case === "failed") failed = id;
      if (($case === "stdout" || $case === "stderr") && !open.has(id)) begin("[internal] name the image");
      if ($case === "stdout" || $case === "stderr")
        send({ logs: [{ vertex: open.get(id)?.digest ?? "", timestamp: now(), stream: STREAMS[$case], data: value }] });
      if ($case !== "image") return;
      end(-1);
      begin("exporting to image");
      for (const line of [`writing image ${value}`, ...names.map((name) => `naming to ${name}`)])
        note(open.get(0), line, 0, true);
      end(0);
    },
  };
};
