// Passes build arguments to buildah. They may be secrets, and every user of the node can read the command line of a program,
// but only root its environment.
import { fieldError } from "#base/errors.ts";

/**
 * Variables that buildah, its libraries and git read for themselves. Git would run a program of the user on the node, as
 * root. Arguments with these names stay in the command line.
 */
const READ_BY_BUILDAH = new RegExp(
  `^(${[
    "PATH|HOME|USER|LANG|TMPDIR|XDG_.*|LD_.*|LC_.*|GODEBUG|GOGC|GOMAXPROCS|GOMEMLIMIT|GOTRACEBACK",
    "_?CONTAINERS_.*|BUILDAH_.*|BUILD_REGISTRY_SOURCES|STORAGE_(DRIVER|OPTS)|REGISTRY_AUTH_FILE|REGISTRIES_CONFIG_PATH",
    "DOCKER_CONFIG|SSL_CERT_(FILE|DIR)|NOTIFY_SOCKET|LISTEN_.*",
    // Users often have names such as GIT_TOKEN and SSH_PRIVATE_KEY for secrets. Neither git nor ssh reads these.
    "(GIT|SSH)_(?!(.*_)?(TOKEN|PASSWORD|PRIVATE_KEY)$).*|GCONV_PATH",
  ].join("|")})$`,
);

/**
 * The options and variables of buildah for these arguments. Throws `invalid` for a name that would set another variable.
 * @param isTrusted false for a deployer. No list has all variables that the libraries of buildah, git and the shell act on
 */
export const buildArguments = (
  args: Readonly<Record<string, string>>,
  isTrusted = true,
): { readonly flags: readonly string[]; readonly env: readonly string[] } => {
  const wrong = Object.keys(args).find((name) => /[=\p{Cc}]/u.test(name));
  if (wrong !== undefined)
    throw fieldError("invalid", "args", `${JSON.stringify(wrong)} is not a name`, "Remove = and control characters");
  const isHidden = (name: string): boolean => isTrusted && !READ_BY_BUILDAH.test(name);
  const pairs = Object.entries(args).map(([name, value]) => ({ name, text: `${name}=${value}` }));
  return {
    flags: pairs.flatMap(({ name, text }) => ["--build-arg", isHidden(name) ? name : text]),
    env: pairs.flatMap(({ name, text }) => (isHidden(name) ? [text] : [])),
  };
};

/** The variables that describe the platforms of the image and of the node. */
export const platformVariables = (target: string, node: string): Record<string, string> => ({
  TARGETPLATFORM: `linux/${target}`,
  TARGETOS: "linux",
  TARGETARCH: target,
  BUILDPLATFORM: `linux/${node}`,
  BUILDOS: "linux",
  BUILDARCH: node,
});
