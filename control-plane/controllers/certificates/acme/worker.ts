// The worker thread of thread.ts.
import { serveCalls } from "#base/node/thread.ts";
import * as functions from "./requests.ts";

serveCalls(functions);
