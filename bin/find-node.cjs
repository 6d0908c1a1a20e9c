// Finds a Node.js that can run tswarm. This file must work with older ones.
const { dirname, join } = require("node:path");

const MAJOR = 26;

/** Returns the path of this Node.js if it is new enough, or of the one that npm installs with tswarm on Linux. */
exports.findNode = () => {
  if (Number.parseInt(process.versions.node, 10) >= MAJOR) return process.execPath;
  try {
    return join(dirname(require.resolve(`node-${process.platform}-${process.arch}/package.json`)), "bin/node");
  } catch {
    console.error(`tswarm needs Node.js ${MAJOR} or newer, but this is ${process.version}. Install a newer one.`);
    process.exit(1);
  }
};
