// The only code of the agent that knows the files of earlier releases. It runs before anything else opens the agent's folders.
import { imageLists } from "./001-image-lists.ts";
import { containerRecords } from "./002-container-records.ts";
import { oomScores } from "./003-oom-scores.ts";
import { savedView } from "./004-saved-view.ts";
import { statusCodes } from "./005-status-codes.ts";
import { dnsPort } from "./007-dns-port.ts";
import { runSteps } from "./run-steps.ts";
import type { Step, StepContext } from "./step.ts";

/** `dnsPort` stays the last one: the sockets that it hands over are only kept for a short time. */
const STEPS: readonly Step[] = [imageLists, containerRecords, oomScores, savedView, statusCodes, dnsPort];

export const migrateFolders = (context: StepContext): Promise<void> => runSteps(STEPS, context);
