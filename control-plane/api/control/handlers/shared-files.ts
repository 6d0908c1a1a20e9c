// The calls of the Control API for secrets and configs.

import * as ops from "#control-plane/operations/index.ts";
import type { FileKind } from "#control-plane/state/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { checkBackupRotation } from "./backups.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

const kindOf = (secret: boolean): FileKind => (secret ? "secret" : "config");

export const sharedFileHandlers = ({ state, read, write, writeAlone, writeInSteps, current }: StateAccess) =>
  ({
    async createFile({ spec }, call) {
      const file = await write(call, (tx, ctx) => ops.withoutData(ops.createFile(tx, ctx, { spec })));
      return { file: ops.withoutData(current("file", file)) };
    },
    getFile: ({ secret, ref }) =>
      read((tx) => {
        const file = ops.resolveFile(tx, kindOf(secret), ref);
        return { file: secret ? ops.withoutData(file) : file, services: ops.usersOf(tx, file).map(objectName) };
      }),
    listFiles: ({ secret, filters }) =>
      read((tx) => ({ files: ops.selectFiles(tx, kindOf(secret), filters).map(ops.withoutData) })),
    async updateFile(request, call) {
      const file = await write(call, (tx, ctx) => ops.withoutData(ops.updateFile(tx, ctx, request)));
      return { file: ops.withoutData(current("file", file)) };
    },
    async removeFile({ secret, ...request }, call) {
      const warnings = await writeAlone(call, (tx) => ops.removeFile(tx, { ...request, kind: kindOf(secret) }));
      return { warnings };
    },
    async rotateFile({ secret, ref, data }, call) {
      await checkBackupRotation(state, { secret, ref, data });
      const request = { kind: kindOf(secret), ref, data };
      const rotated = await writeInSteps(call, (tx, ctx) => ops.rotateFile(tx, ctx, request));
      return { ...rotated, file: ops.withoutData(current("file", rotated.file)) };
    },
  }) satisfies ControlHandlers;
