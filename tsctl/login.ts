import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { askSecret } from "#tsctl/output/ask-secret.ts";

const DOCKER_HUB = "docker.io";

type LoginOptions = { readonly username: string; readonly password?: string; readonly passwordStdin?: true };

export const login: Verb = (program, cli) =>
  program
    .command("login")
    .description("Log in to a registry on the connected node")
    .argument("[registry]", "host[:port] of the registry", DOCKER_HUB)
    .requiredOption("-u, --username <name>", "name of the user")
    .option("-p, --password <password>", "password; other users of this host can see it while the command runs")
    .option("--password-stdin", "read the password from standard input")
    .addHelpText(
      "after",
      `
Examples:
  tsctl login -u joe registry.example:5000
  tsctl login -u joe --password-stdin registry.example:5000 <password.txt

The node stores the credentials, and uses them for all images of this registry.
Log in on each node that should pull images for services.`,
    )
    .action(async (registry: string, { username, password: given, passwordStdin }: LoginOptions) => {
      if (given !== undefined && passwordStdin)
        throw fieldError("invalid", "--password", "there is --password-stdin too", "Give one of them");
      if (passwordStdin && cli.in.isTTY)
        throw fieldError("invalid", "--password-stdin", "standard input is a terminal", "Leave it out to be asked");
      const password = given ?? (await askSecret(cli, "Password: "));
      if (password === undefined) return cli.exit(130);
      await (await cli.local()).login({ registry, username, password, checkOnly: false });
      cli.out.write("Login Succeeded\n");
    });

export const logout: Verb = (program, cli) =>
  program
    .command("logout")
    .description("Remove the credentials for a registry from the connected node")
    .argument("[registry]", "host[:port] of the registry", DOCKER_HUB)
    .action(async (registry: string) => {
      await (await cli.local()).logout({ registry });
      cli.out.write(`Removed the credentials for ${registry}\n`);
    });
