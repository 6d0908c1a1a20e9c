// How to use a join token or an unlock key that a command has printed.

export const joinCommand = (token: string, addrs: readonly string[]): string =>
  `tsctl cluster join --token ${token} ${addrs[0] ?? "MANAGER:2377"}`;

export const unlockHelp = (
  unlockKey: string,
): string => `To unlock a manager after it restarts, run \`tsctl cluster unlock\` on its host
and enter this key:

    ${unlockKey}

Store the key in a password manager. Without it you can't restart a manager.
`;
