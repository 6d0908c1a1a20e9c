// Entry point of tsctl. `bin/tsctl` runs the bundle of this file, or the file itself if there is no bundle.
import { dirname, join } from "node:path";
import { escapeControls } from "#tsctl/output/control-characters.ts";
import { endOnWriteError } from "#tsctl/output/cut-off.ts";
import { exitWhenFlushed, processCli } from "#tsctl/process.ts";
import { run } from "#tsctl/run.ts";

process.stdout.on("error", endOnWriteError);

// The bundle (dist/) and this file (tsctl/) are both one folder below the project's root.
const root = join(dirname(process.argv[1]!), "..");
run(process.argv.slice(2), (choice) => processCli(root, choice)).then(exitWhenFlushed, (error) => {
  process.stderr.write(escapeControls(`tsctl: ${(error as Error).message}\n${(error as Error).stack}\n`));
  process.exit(1);
});
