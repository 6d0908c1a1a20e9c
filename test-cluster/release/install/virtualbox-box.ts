// The files of a Vagrant box for VirtualBox. Unlike libvirt, it can't load a kernel, so its disk needs a boot loader.
import { rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { commandLine } from "#test-cluster/release/install/debian-system.ts";

const MIB = 1 << 20;
const BOOT = { startMib: 1, sizeMib: 127 };

const SYSLINUX = `DEFAULT debian
LABEL debian
  LINUX vmlinuz
  INITRD initrd.img
  APPEND ${commandLine("LABEL=root")} console=tty0
`;

const VAGRANTFILE = `Vagrant.configure("2") do |config|
  config.vm.base_mac = "080027000001"
  config.vm.provider "virtualbox" do |virtualbox|
    virtualbox.check_guest_additions = false
    virtualbox.functional_vboxsf = false
    virtualbox.customize ["modifyvm", :id, "--ioapic", "on", "--rtcuseutc", "on"]
  end
end
`;

/** A device. The schema of OVF wants its fields in alphabetical order. */
const item = (id: number, name: string, type: number, others: Readonly<Record<string, string | number>>): string => {
  const fields = Object.entries({ Caption: name, ElementName: name, InstanceID: id, ResourceType: type, ...others });
  const sorted = fields.toSorted(([a], [b]) => (a < b ? -1 : 1));
  return `      <Item>${sorted.map(([key, value]) => `<rasd:${key}>${value}</rasd:${key}>`).join("")}</Item>`;
};

/** Describes the machine in the Open Virtualization Format 1.0. */
const ovf = (diskBytes: number): string => `<?xml version="1.0"?>
<Envelope ovf:version="1.0" xml:lang="en-US" xmlns="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"
  xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData">
  <References><File ovf:id="file1" ovf:href="box.vmdk"/></References>
  <DiskSection>
    <Info>Disks</Info>
    <Disk ovf:diskId="disk1" ovf:fileRef="file1" ovf:capacity="${diskBytes}"
      ovf:format="http://www.vmware.com/interfaces/specifications/vmdk.html#streamOptimized"/>
  </DiskSection>
  <NetworkSection><Info>Networks</Info><Network ovf:name="NAT"/></NetworkSection>
  <VirtualSystem ovf:id="tswarm-debian">
    <Info>Debian for tswarm</Info>
    <OperatingSystemSection ovf:id="96"><Info>System</Info><Description>Debian_64</Description></OperatingSystemSection>
    <VirtualHardwareSection>
      <Info>Devices</Info>
${[
  item(1, "CPU", 3, { VirtualQuantity: 1 }),
  item(2, "Memory", 4, { AllocationUnits: "MegaBytes", VirtualQuantity: 1_024 }),
  item(3, "sataController0", 20, { Address: 0, ResourceSubType: "AHCI" }),
  item(4, "disk1", 17, { AddressOnParent: 0, HostResource: "/disk/disk1", Parent: 3 }),
  item(5, "Ethernet", 10, { AutomaticAllocation: "true", Connection: "NAT", ResourceSubType: "E1000" }),
].join("\n")}
    </VirtualHardwareSection>
  </VirtualSystem>
</Envelope>
`;

/** Writes a disk with two partitions: the boot loader with the kernel, and the root filesystem. */
const writeBootableDisk = (cwd: string, name: string): void => {
  const inDir = (program: string, ...args: readonly string[]): void => void run(program, args, { cwd });
  const place = (file: string, mib: number): void =>
    inDir("dd", `if=${file}`, `of=${name}`, "bs=1M", `seek=${mib}`, "conv=notrunc,sparse");
  const rootMib = BOOT.startMib + BOOT.sizeMib;
  writeFileSync(join(cwd, "syslinux.cfg"), SYSLINUX);
  // -h: the sectors before the partition.
  inDir("mkfs.vfat", "-C", "-h", `${(BOOT.startMib * MIB) / 512}`, "boot", `${BOOT.sizeMib * 1_024}`);
  inDir("mcopy", "-i", "boot", "vmlinuz", "initrd.img", "syslinux.cfg", "::");
  inDir("syslinux", "--install", "boot");
  inDir("truncate", `--size=${rootMib * MIB + statSync(join(cwd, "disk")).size}`, name);
  const partitions = `start=${BOOT.startMib}MiB, size=${BOOT.sizeMib}MiB, type=e, bootable\nstart=${rootMib}MiB, type=83\n`;
  run("sfdisk", ["--quiet", name], { cwd, input: partitions, stdio: "pipe" });
  place("/usr/lib/syslinux/mbr/mbr.bin", 0);
  place("boot", BOOT.startMib);
  place("disk", rootMib);
  rmSync(join(cwd, "boot"));
};

/** Converts the result of `installDebian` in `dir`. Returns the names of the box's files. */
export const writeVirtualBoxFiles = (dir: string): readonly string[] => {
  writeBootableDisk(dir, "bootable");
  const format = ["-f", "raw", "-O", "vmdk", "-o", "subformat=streamOptimized"];
  run("qemu-img", ["convert", ...format, "bootable", "box.vmdk"], { cwd: dir });
  writeFileSync(join(dir, "box.ovf"), ovf(statSync(join(dir, "bootable")).size));
  writeFileSync(join(dir, "metadata.json"), JSON.stringify({ provider: "virtualbox" }));
  writeFileSync(join(dir, "Vagrantfile"), VAGRANTFILE);
  return ["metadata.json", "Vagrantfile", "box.ovf", "box.vmdk"];
};
