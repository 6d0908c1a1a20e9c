import { cFunction } from "./glibc.ts";

const setSignalMask = cFunction("int pthread_sigmask(int how, void *set, void *former)");

const SIG_SETMASK = 2;
const SIGSET_BYTES = 128;

/** Runs a system call that each signal would abort. Other threads of the process handle the signals meanwhile. */
export const withoutSignals = <T>(work: () => T): T => {
  const former = Buffer.alloc(SIGSET_BYTES);
  setSignalMask(SIG_SETMASK, Buffer.alloc(SIGSET_BYTES, 0xff), former);
  try {
    return work();
  } finally {
    setSignalMask(SIG_SETMASK, former, null);
  }
};
