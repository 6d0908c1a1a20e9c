// Downloads and builds what tests need, so that no test waits for the network and no two tests build the same.
// --long adds what only the long tests need.
import { debianDocker, debianPromtool, unpackPackages } from "#base/testing/debian-package.ts";
import { KNOT_PACKAGES } from "#control-plane/controllers/certificates/testing/knot.ts";
import { installFromCondaForge } from "#test-cluster/e2e/backup-storage.ts";
import { debianCompose } from "#test-cluster/e2e/debian-compose.ts";
import { imageStore } from "#test-cluster/harness/images/image-store.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { HOST_PACKAGES } from "#test-cluster/release/hosts/programs.ts";

const servers = ["docker-registry", "prometheus", "etcd-server", "etcd-client"];
unpackPackages([...servers, ...Object.values(HOST_PACKAGES).flat(), ...KNOT_PACKAGES]);
for (const unpack of [debianDocker, debianCompose, debianPromtool]) unpack();
await imageStore(await usualArchives());
if (process.argv.includes("--long")) for (const program of ["rclone", "ntfy"]) installFromCondaForge(program);
