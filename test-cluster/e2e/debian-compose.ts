import { isDebian12, unpackPackage, unpackPackages } from "#base/testing/debian-package.ts";

/** What Compose 1 needs besides docker-py. */
const LIBRARIES = "attr distro distutils dockerpty docopt dotenv jsonschema pyrsistent texttable yaml".split(" ");

/** Unpacks Debian's Compose, and returns its shell command. Debian 12 has version 1, which is written in Python. */
export const debianCompose = (): string => {
  const compose = unpackPackage("docker-compose");
  if (!isDebian12()) return `${compose}/usr/bin/docker-compose`;
  const libraries = LIBRARIES.map((name) => `python3-${name}`);
  unpackPackages(libraries);
  const path = [compose, ...libraries.map(unpackPackage)].flatMap((folder) => [
    `${folder}/usr/lib/python3/dist-packages`,
    `${folder}/usr/lib/python3.11`,
  ]);
  return `PYTHONPATH=${path.join(":")} COMPOSE_DOCKER_CLI_BUILD=0 /usr/bin/python3 -m compose`;
};
