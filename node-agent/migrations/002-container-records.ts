// Completes the records of containers that 0.1.0 has created. They may still be running, so the records say what is true of them.
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { writeFileDurably } from "#base/node/files.ts";
import { type ContainerRecord, readRecord } from "#node-agent/containers/runtime/container-record.ts";
import { parseConfig } from "#node-agent/containers/runtime/oci/bundle.ts";
import { parseImageConfig } from "#node-agent/storage/images/image-config.ts";
import { readIndex } from "#node-agent/storage/images/image-index.ts";
import { hexOf } from "#node-agent/storage/images/oci.ts";
import { findImage } from "#node-agent/storage/images/store/find.ts";
import { readTask, tasksDirOf } from "#node-agent/tasks/reconcile/task-files.ts";
import { DEFAULT_LIMITS } from "#specs/container/logging.ts";
import { imageIndexPath, pathsIn } from "./folder-paths.ts";
import type { Step } from "./step.ts";

const signalOfImage = (dataDir: string, ref: string): string | undefined => {
  const index = readIndex(imageIndexPath(dataDir));
  const image = index && findImage(index, ref);
  if (image === undefined) return undefined;
  const path = join(dataDir, "images/blobs/sha256", hexOf(image.configDigest));
  return parseImageConfig(readFileSync(path), path).config.stopSignal;
};

/** A damaged task or image must not cost the container its record. */
const stopSignalOf = (dataDir: string, id: string): string => {
  const container = readTask(join(tasksDirOf(dataDir), id, "task.bin"))?.spec?.container;
  if (container === undefined) return "SIGTERM";
  const ref = container.imageDigest || container.image;
  return container.stopSignal || attempt(() => signalOfImage(dataDir, ref)) || "SIGTERM";
};

/** In format 1, the agent looked up the signal for each stop, and all containers had the same limits for their logs. */
const ofFormat1 = (dataDir: string, id: string): Partial<ContainerRecord> => ({
  stopSignal: stopSignalOf(dataDir, id),
  logLimits: DEFAULT_LIMITS,
  hasExitInBundle: true,
});

/** True if that is unknown, because crun then does the work, with or without hooks. */
const hasHooks = (bundle: string, name: string): boolean => {
  const config = attempt(() => parseConfig(readFileSync(join(bundle, "config.json"), "utf8")));
  return config === undefined || (config.hooks?.[name]?.length ?? 0) > 0;
};

const ADDED_FIELDS = ["stopSignal", "hasStartHooks", "hasStopHooks", "hasOwnSeccomp", "hasDefaultTerm", "memoryPath"];

export const containerRecords: Step = {
  name: "002-container-records",
  canWait: false,
  items: ({ dataDir }) => pathsIn(join(dataDir, "containers")),
  migrate(bundle, { dataDir }) {
    const record: Partial<ContainerRecord> | undefined = readRecord(bundle);
    if (record === undefined || ADDED_FIELDS.every((field) => field in record)) return;
    const complete = {
      hasStartHooks: hasHooks(bundle, "poststart"),
      hasStopHooks: hasHooks(bundle, "poststop"),
      hasOwnSeccomp: false,
      hasDefaultTerm: false,
      memoryPath: "",
      ...(record.stopSignal === undefined && ofFormat1(dataDir, basename(bundle))),
      ...record,
    };
    writeFileDurably(join(bundle, "record.json"), JSON.stringify(complete));
  },
};
