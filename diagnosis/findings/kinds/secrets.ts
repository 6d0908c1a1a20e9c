import { recreateSecretCommand } from "#proto/model/recreate-secret.ts";
import { splitSecrets } from "#proto/model/split-secrets.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Kind } from "../kind.ts";

const secretSplit = declareKind({
  code: "secret_split",
  severity: "wrong",
  example: { secret: "shop_password", values: "one in shop_db, another in shop_web" },
  title: ({ secret }) => `Secret ${secret} has different values`,
  text: ({ values }) =>
    `It has ${values}, so these services may refuse each other. Deploy a working release, or rotate to the value that the server accepts`,
  remedy: ({ secret }) => commandLine`tsctl secret rotate ${secret} FILE`,
  find: ({ services }) =>
    [...Map.groupBy(services, ({ stack }) => stack).values()]
      .flatMap((members) => splitSecrets(members))
      .filter(({ users }) => users.every(({ update }) => update?.endedAt !== 0))
      .map(({ secret, values, users }) => ({
        args: { secret, values },
        since: Math.max(...users.map(({ update }) => update?.startedAt ?? 0)),
        about: ["services", users[0]!.name],
        concerns: users.map(({ id }) => id),
      })),
});

const secretRemoved = declareKind({
  code: "secret_removed",
  severity: "advice",
  example: { service: "shop_web", stack: "shop", secret: "shop_password" },
  title: ({ service, secret }) => `Replicas of ${service} can't restart without secret ${secret}`,
  text: () =>
    "It was removed before the update that drops it has completed. Complete the update, or create the secret again",
  remedy: ({ secret, stack }) => recreateSecretCommand(secret, stack),
  find: ({ services }) =>
    services
      .filter(({ removedSecret }) => removedSecret)
      .map(({ id, name, stack, removedSecret, update }) => ({
        args: { service: name, stack, secret: removedSecret! },
        since: update?.startedAt ?? 0,
        about: ["services", name],
        concerns: [id],
      })),
});

const rotationPaused = declareKind({
  code: "rotation_paused",
  severity: "wrong",
  example: { service: "shop_web", secret: "shop_password", error: "1 of 3 tasks failed", resumes: false as boolean },
  title: ({ service, secret }) => `The rotation of secret ${secret} is paused in ${service}`,
  text: ({ error, resumes }) =>
    resumes
      ? `${error}. It continues by itself when that obstacle is gone`
      : `${error}. If the new secret is wrong, rotate it back soon, because restarted replicas get it too`,
  remedy: ({ service, secret, resumes }) =>
    resumes ? commandLine`tsctl service ps ${service}` : commandLine`tsctl secret rotate ${secret} FILE`,
  find: ({ services }) =>
    services.flatMap(({ id, name, pausedRotation }) => {
      if (!pausedRotation) return [];
      const { secret, error, since, resumes = false } = pausedRotation;
      return { args: { service: name, secret, error, resumes }, since, about: ["services", name], concerns: [id] };
    }),
});

export const SECRET_KINDS: readonly Kind[] = [rotationPaused, secretSplit, secretRemoved];
