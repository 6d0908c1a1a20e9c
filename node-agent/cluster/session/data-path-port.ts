// The cluster's port for overlays. The node learns it with each session, and needs it after a boot without managers too.

import type { Logger } from "#base/log.ts";
import { readReplacedFile, replaceFile } from "#base/node/replaced-file.ts";

/** Calls `use` with the saved port, if there is one. Returns the function for the ports that managers name. */
export const keepDataPathPort = (
  path: string,
  use: (port: number) => void,
  logger: Logger,
): ((port: number) => void) => {
  let saved = Number(readReplacedFile(path)?.toString());
  if (Number.isInteger(saved) && saved > 0 && saved < 65_536) use(saved);
  return (port) => {
    use(port);
    if (port === saved) return;
    try {
      replaceFile(path, Buffer.from(`${port}\n`));
      saved = port;
    } catch (error) {
      logger.warn("failed to save the data path port", { error });
    }
  };
};
