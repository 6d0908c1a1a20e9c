// The only code of the agent that knows the files of earlier releases. It runs before anything else opens the agent's folders.
import { NETWORK_STEPS } from "./network-steps.ts";
import { runSteps } from "./run-steps.ts";
import type { Step, StepContext } from "./step.ts";

const STEPS: readonly Step[] = [...NETWORK_STEPS];

export const migrateFolders = (context: StepContext): Promise<void> => runSteps(STEPS, context);
