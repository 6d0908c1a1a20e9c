// Builds the Vagrant boxes from Debian packages, so that `vagrant up` needs no registry of boxes: `make vagrant-box`.
import { globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { commandLine, installDebian } from "#test-cluster/release/install/debian-system.ts";
import { writeVirtualBoxFiles } from "#test-cluster/release/install/virtualbox-box.ts";

/** Vagrant's well-known key for new machines, in Debian's package or in HashiCorp's. Vagrant replaces it at the first start. */
const VAGRANT_KEY = globSync([
  "/usr/share/rubygems-integration/all/gems/vagrant-*/keys/vagrant.pub",
  "/opt/vagrant/embedded/gems/{,*/}gems/vagrant-*/keys/vagrant.pub",
])[0]!;

// The disk has no boot loader, so libvirt loads the kernel.
const LIBVIRT_VAGRANTFILE = `Vagrant.configure("2") do |config|
  config.vm.provider "libvirt" do |libvirt|
    libvirt.kernel = File.join(__dir__, "vmlinuz")
    libvirt.initrd = File.join(__dir__, "initrd.img")
    libvirt.cmd_line = "${commandLine()}"
  end
end
`;

const writeLibvirtFiles = (dir: string): readonly string[] => {
  run("qemu-img", ["convert", "-O", "qcow2", join(dir, "disk"), join(dir, "box.img")]);
  writeFileSync(join(dir, "metadata.json"), JSON.stringify({ provider: "libvirt", format: "qcow2", virtual_size: 4 }));
  writeFileSync(join(dir, "Vagrantfile"), LIBVIRT_VAGRANTFILE);
  return ["metadata.json", "Vagrantfile", "box.img", "vmlinuz", "initrd.img"];
};

/** The Vagrantfile of the project knows the names of the files. */
const BOXES = [
  { provider: "libvirt", file: "tswarm-debian.box", kernel: "linux-image-cloud-amd64", write: writeLibvirtFiles },
  {
    provider: "virtualbox",
    file: "tswarm-debian-virtualbox.box",
    kernel: "linux-image-amd64",
    write: writeVirtualBoxFiles,
  },
];

const wanted = BOXES.filter(({ provider }) => provider === (process.argv[2] ?? provider));
if (wanted.length === 0) {
  console.error(`PROVIDER: there is no box for "${process.argv[2]}". Use libvirt or virtualbox.`);
  process.exit(1);
}
const dir = join(ROOT, "build/vagrant-box");
for (const { file, kernel, write } of wanted) {
  // If mmdebstrap was killed, the machine's /proc and /dev may still be mounted below.
  run("rm", ["-rf", "--one-file-system", dir]);
  mkdirSync(dir, { recursive: true });
  installDebian(dir, {
    suite: "bookworm",
    kernel,
    authorizedKey: readFileSync(VAGRANT_KEY, "utf8"),
    users: ["vagrant"],
  });
  run("tar", ["-C", dir, "-czf", join(ROOT, "build", file), ...write(dir)]);
  rmSync(dir, { recursive: true });
  console.log(`Built build/${file}`);
}
