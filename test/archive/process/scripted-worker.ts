/** A worker process for tests. Each request names the behavior that the worker performs. */
import { once } from 'node:events';
import { serveRequests } from '../../../src/archive/process/worker-rpc.ts';
import { QuorateError } from '../../../src/common/errors.ts';

export type Script = 'pid' | 'pull' | 'wait' | 'crash';

serveRequests<Script, string>(
  async (script, { signal, pull }) => {
    if (script === 'pid') return process.pid;
    if (script === 'pull') return [await pull('a'), await pull('b')];
    if (script === 'crash') process.exit(3);
    await once(signal, 'abort');
    throw new QuorateError('conflict', 'canceled');
  },
  () => process.exit(),
);
