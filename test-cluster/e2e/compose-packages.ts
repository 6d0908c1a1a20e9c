/** Debian's Compose, and the libraries that it needs besides docker-py. */
export const COMPOSE_PACKAGES: readonly string[] = [
  "docker-compose",
  ...[
    "attr",
    "distro",
    "distutils",
    "dockerpty",
    "docopt",
    "dotenv",
    "jsonschema",
    "pyrsistent",
    "texttable",
    "yaml",
  ].map((name) => `python3-${name}`),
];
