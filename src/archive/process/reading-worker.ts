/**
 * The process in which a node reads its archive. A search, a slow bucket or a damaged file never touches the node, nor the process that writes.
 */
import { rmSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { errorOf, QuorateError } from '../../common/errors.ts';
import { skippedFilesOf } from '../../common/archive-faults.ts';
import { FileReader } from './file-reader.ts';
import { placeAt } from './object-store/open-place.ts';
import type { Asked, Told } from './reading-process.ts';
import { VerifiedFiles } from './object-store/verified-files.ts';

const [, , place = '', scratch = '', duckdb = '', digestDirectory = ''] = process.argv;
const closing = new AbortController();
const files = new VerifiedFiles(placeAt(place, scratch), {
  digestDirectory,
  listener: (event) => send({ event }),
  signal: closing.signal,
});
const reader = new FileReader({ files, scratch, duckdb: duckdb === '' ? null : duckdb });
const running = new Map<number, AbortController>();

try {
  setPriority(constants.priority.PRIORITY_BELOW_NORMAL);
} catch {
  // This is not allowed here, as in the systemd unit, so the process keeps the priority of the node.
}
// What a process left that was killed.
rmSync(scratch, { recursive: true, force: true });
process.on('message', (asked: Asked) => void answer(asked));
// Ctrl+C and systemd signal all processes. This one ends with its node, after it has ended DuckDB and deleted its files.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined);
process.once('disconnect', () => {
  closing.abort();
  for (const one of running.values()) one.abort();
});

async function answer({ number, call }: Asked): Promise<void> {
  if (call === null) {
    running.get(number)?.abort();
    return;
  }
  const ending = new AbortController();
  running.set(number, ending);
  const told = await run(call, ending.signal).then(
    (result): Told => ({ number, result }),
    (error: unknown): Told => {
      const { message } = errorOf(error);
      const code = error instanceof QuorateError ? error.code : 'unavailable';
      return { number, error: { message, code, faults: skippedFilesOf(error) } };
    },
  );
  running.delete(number);
  send(told);
}

function send(told: Told): void {
  // The node may end at this moment.
  if (process.connected) process.send?.(told, undefined, undefined, () => undefined);
}

function run(call: NonNullable<Asked['call']>, signal: AbortSignal): Promise<unknown> {
  switch (call.kind) {
    case 'filter':
      return reader.filter(call.file);
    case 'leaves':
      return reader.leavesOf(call.file);
    case 'verify':
      return files.verify(call.file);
    case 'inspect':
      return reader.inspect(call.file);
    case 'trace':
      return reader.readTrace(call.traceId, call.places);
    default:
      return reader.propose({ ...call, signal });
  }
}
