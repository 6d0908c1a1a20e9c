// The worker thread of x509-thread.ts.
import { serveCalls } from "#base/node/thread.ts";
import * as functions from "#base/node/x509.ts";

serveCalls(functions);
