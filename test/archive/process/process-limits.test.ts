/** The node keeps running when the operating system restricts the archive's child processes. */
import { join } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import { ReadingProcess } from '../../../src/archive/process/reading-process.ts';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { createTestDirectory } from '../../support/fixtures.ts';

const directory = createTestDirectory('archive-limits', afterAll);
const location = join(directory, 'archive');

test('a process that cannot start fails its task, and the next task starts a new process', async () => {
  const writer = createWritingProcess({ location, directory: join(directory, 'scratch') });
  const reader = new ReadingProcess({ location, duckdb: null, directory });
  const { execPath } = process;
  try {
    process.execPath = join(directory, 'no-such-program');
    // A second error event from the same process would crash the node. Vitest fails the test on any unhandled error.
    await expect(writer.remove([], null)).rejects.toThrow('the archive writer process exited');
    await expect(reader.readTrace(new Uint8Array(16), [])).rejects.toThrow('the archive reader process exited');
    process.execPath = execPath;
    await writer.remove([], null);
    expect(await reader.readTrace(new Uint8Array(16), [])).toEqual([]);
  } finally {
    process.execPath = execPath;
    await writer.close();
    await reader.close();
  }
});

test('the writer and reader start even if they may not change their priority, as under the systemd unit', async () => {
  const denySetPriority = `import os from 'node:os'; import { syncBuiltinESMExports } from 'node:module';
    os.setPriority = () => { throw new Error('EPERM') }; syncBuiltinESMExports();`;
  const writer = createWritingProcess({ location, directory: join(directory, 'scratch') });
  const reader = new ReadingProcess({ location, duckdb: null, directory });
  vi.stubEnv('NODE_OPTIONS', `--import=data:text/javascript,${encodeURIComponent(denySetPriority)}`);
  try {
    await writer.remove([], null);
    expect(await reader.readTrace(new Uint8Array(16), [])).toEqual([]);
  } finally {
    vi.unstubAllEnvs();
    await writer.close();
    await reader.close();
  }
});
