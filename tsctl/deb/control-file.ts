// The description of the Debian package, see deb-control(5).
import { COMPILER_PACKAGES, HOST_PACKAGES, type HostPackage } from "#base/host-packages.ts";

export type PackageFacts = {
  readonly version: string;
  readonly architecture: string;
  readonly installedBytes: number;
  /** Whether the host must compile the agent's C programs. */
  readonly needsCompiler: boolean;
};

/** What Node.js needs. */
const LIBRARIES = ["libc6 (>= 2.28)", "libstdc++6", "libatomic1"];

const relation = ({ name, minimum }: HostPackage): string => (minimum === undefined ? name : `${name} (>= ${minimum})`);

export const controlFile = ({ version, architecture, installedBytes, needsCompiler }: PackageFacts): string => {
  const required = HOST_PACKAGES.map(relation);
  return `Package: tswarm
Version: ${version}
Architecture: ${architecture}
Maintainer: tswarm maintainers <maintainers@tswarm.invalid>
Installed-Size: ${Math.ceil(installedBytes / 1_024)}
Depends: ${[...required, ...LIBRARIES, ...(needsCompiler ? COMPILER_PACKAGES : [])].join(", ")}
Recommends: openssh-client
Section: admin
Priority: optional
Description: container orchestrator built around its networks
 tswarm runs containers on a cluster of hosts. It has the concepts and commands
 of Docker Swarm, and needs neither Docker nor containerd. This package contains
 the agent, which runs on every node, and the command line tsctl.
`;
};
