// Warns of lines in the secrets of the cluster's settings that probably don't mean what their author thinks.

import { firstOf } from "#base/errors.ts";
import { variableDoubts } from "#base/text/variables.ts";
import type { ReadTx } from "#control-plane/state/types.ts";

const OF_BACKUPS =
  "If that line has the password, the repository opens only with all of it. Keep a copy of the file, " +
  "or add the right password with `restic key add` and rotate the secret";
const OF_ACME = "If that is a mistake, correct the line with `tsctl secret rotate`";

/** @param only the name of one secret */
export const variableWarnings = (tx: ReadTx, only?: string): string[] => {
  const { backup, acme } = tx.cluster()?.spec ?? {};
  const remedies = new Map([
    [acme?.dnsSecret, OF_ACME],
    [acme?.eabSecret, OF_ACME],
    [backup?.secret, OF_BACKUPS],
  ]);
  return [...remedies].flatMap(([name, remedy]) => {
    const secret = name === undefined ? undefined : tx.fileByName("secret", name);
    if (secret === undefined || (only !== undefined && tx.fileByName("secret", only)?.id !== secret.id)) return [];
    const doubts = firstOf(variableDoubts(secret.spec!.data), "more");
    return doubts.length === 0 ? [] : `secret ${name}: ${doubts.join("; ")}. ${remedy}`;
  });
};
