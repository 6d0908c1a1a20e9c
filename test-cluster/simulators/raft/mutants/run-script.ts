// Runs the golden scripts of the raft core against a mutant.
import { runMutated } from "#test-cluster/simulators/kit/mutated-process.ts";
import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";

/** Without a timeout, because mocha would report a slow script as a failed one. */
const MOCHA = ["node_modules/mocha/bin/mocha.js", "--no-config", "--timeout", "0", "--reporter", "json"];

const scriptFails = async (edits: readonly Edit[], script: string): Promise<boolean> => {
  const tests = ["--fgrep", `raft scripts ${script}.txt`, "control-plane/store/log/raft-algorithm/scripts.test.ts"];
  const { code, stdout, stderr } = await runMutated(edits, [...MOCHA, ...tests]);
  if (!stdout.startsWith("{")) throw new Error(`mocha exited with code ${code}\n${stdout}${stderr}`);
  const { passes, failures } = JSON.parse(stdout).stats;
  if (passes + failures !== 1) throw new Error(`no such script: ${script}`);
  return failures === 1;
};

/** Returns whether the named script of control-plane/store/log/raft-algorithm/testdata fails with the edits. It must pass without them. */
export const scriptDetects = async (edits: readonly Edit[], script: string): Promise<boolean> => {
  if (!(await scriptFails(edits, script))) return false;
  if (await scriptFails([], script)) throw new Error(`script ${script} fails without the mutant`);
  return true;
};
