// An application for the clients of BuildKit, with a secret, a link, an ignored file, and a last stage that fails.
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

export const BASE = "localhost/busybox:1";
export const SECRET = "open sesame";

const APP = {
  token: SECRET,
  "app/.dockerignore": "ignored\n",
  "app/ignored": "",
  "app/kept": "",
  "app/Dockerfile": `FROM ${BASE} AS first
ARG X
RUN --mount=type=secret,id=t,uid=7 --mount=type=bind,target=/src echo $X $(ls /src) $(stat -c %u /run/secrets/t) $(cat /run/secrets/t) | tee /x
FROM first
RUN exit 3
`,
};

/** Writes the folder `app`, the secret `token` and `more` files to `cwd`. */
export const writeApp = (cwd: string, more: Readonly<Record<string, string>> = {}): void => {
  for (const [path, text] of Object.entries({ ...APP, ...more })) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  }
  symlinkSync("/", join(cwd, "app/link"));
};
