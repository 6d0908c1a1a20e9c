// Makes the scripts of a checkout use the Node.js that npm has installed. Debian's npm 9 omits this link, because the
// optional packages of two architectures provide it. This file is JavaScript, because an old Node.js runs it.
import { existsSync, rmSync, symlinkSync } from "node:fs";

const link = new URL("../node_modules/.bin/node", import.meta.url);
const target = `../node-${process.platform}-${process.arch}/bin/node`;

if (!existsSync(link) && existsSync(new URL(target, link))) {
  rmSync(link, { force: true });
  symlinkSync(target, link);
}
