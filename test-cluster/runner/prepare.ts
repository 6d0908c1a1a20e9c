// Downloads and builds what tests need, so that no test waits for the network and no two tests build the same.
import { unpackPackage } from "#base/testing/debian-package.ts";
import { KNOT_PACKAGES } from "#control-plane/certificates/testing/knot.ts";
import { COMPOSE_PACKAGES } from "#test-cluster/e2e/compose-packages.ts";
import { HOST_PACKAGES } from "#test-cluster/hosts/programs.ts";
import { imageStore } from "#test-cluster/images/image-store.ts";
import { usualArchives } from "#test-cluster/images/images.ts";

for (const name of ["docker.io", "docker-registry", "prometheus", "etcd-server", "etcd-client", ...COMPOSE_PACKAGES])
  unpackPackage(name);
for (const name of [...Object.values(HOST_PACKAGES).flat(), ...KNOT_PACKAGES]) unpackPackage(name);
await imageStore(await usualArchives());
