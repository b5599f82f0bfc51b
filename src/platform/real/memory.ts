/** The memory that this process may use. */
import { totalmem } from 'node:os';

/** Returns the machine's memory, or the limit of the process's container or cgroup if that is lower. */
export const readAvailableMemoryBytes = (): number => Math.min(totalmem(), process.constrainedMemory() || Infinity);
