// Describes a build as BuildKit does: as steps that begin and end. buildah runs one step at a time.
import { randomBytes } from "node:crypto";
import { StatusResponse, type Timestamp, Vertex } from "#proto/gen/buildkit-control.ts";
import type { BuildImageResponse } from "#proto/gen/node.ts";

type Output = NonNullable<BuildImageResponse["output"]>;

export type Progress = {
  /** Ends the current step, and begins another one. */
  begin(name: string): void;
  /** Passes on the files of the build, and shows their size in a step. */
  transfer(files: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array>;
  /** Shows a message of the builder. */
  show(output: Output): void;
  /** Ends the current step, if there is one. */
  end(error?: string): void;
};

const STREAMS = { stdout: 1, stderr: 2 };
/** The size of the context is reported after this many bytes. */
const REPORT_BYTES = 4 << 20;

/** @param ms since the epoch */
export const timestampOf = (ms: number): Timestamp => ({ seconds: Math.floor(ms / 1000), nanos: (ms % 1000) * 1e6 });

const now = (): Timestamp => timestampOf(Date.now());

/** @param names those of the image */
export const createProgress = (names: readonly string[], emit: (status: StatusResponse) => void): Progress => {
  let step: Vertex | undefined;
  const send = (status: Parameters<typeof StatusResponse.fromPartial>[0]): void =>
    emit(StatusResponse.fromPartial(status));

  const end = (error = "", cached = false): void => {
    if (step !== undefined) send({ vertexes: [{ ...step, completed: now(), error, cached }] });
    step = undefined;
  };
  const begin = (name: string): void => {
    end();
    // Clients show several builds together, and merge steps that have the same digest.
    step = Vertex.fromPartial({ digest: `sha256:${randomBytes(32).toString("hex")}`, name, started: now() });
    send({ vertexes: [step] });
  };
  /** Shows or updates a line below the current step. */
  const note = (id: string, current: number, isCompleted: boolean): void => {
    if (step === undefined) return;
    const times = { started: step.started, timestamp: now(), completed: isCompleted ? now() : undefined };
    send({ statuses: [{ id, vertex: step.digest, current, ...times }] });
  };

  return {
    begin,
    end,
    async *transfer(files) {
      begin("[internal] load build context");
      let bytes = 0;
      for await (const piece of files) {
        if ((bytes % REPORT_BYTES) + piece.length >= REPORT_BYTES) note("transferring context:", bytes, false);
        bytes += piece.length;
        yield piece;
      }
      note("transferring context:", bytes, true);
      // The builder reports nothing until it has them.
      begin("[internal] load base images");
    },
    show({ $case, value }) {
      if ($case === "step") begin(`[${value.number}/${value.count}] ${value.instruction}`);
      if ($case === "cachedLayer") end("", true);
      if (($case === "stdout" || $case === "stderr") && step !== undefined)
        send({ logs: [{ vertex: step.digest, timestamp: now(), stream: STREAMS[$case], data: value }] });
      if ($case !== "image") return;
      begin("exporting to image");
      for (const line of [`writing image ${value}`, ...names.map((name) => `naming to ${name}`)]) note(line, 0, true);
      end();
    },
  };
};
