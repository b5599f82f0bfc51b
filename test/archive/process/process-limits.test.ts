/** The processes of the archive on a system that refuses them something. The node goes on. */
import { join } from 'node:path';
import { afterAll, expect, test, vi } from 'vitest';
import { ReadingProcess } from '../../../src/archive/process/reading-process.ts';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { directoryForTest } from '../../support/for-test.ts';

const directory = directoryForTest('archive-limits', afterAll);
const place = join(directory, 'archive');

test('a process that cannot start fails its task, and the next one starts anew', async () => {
  const writer = createWritingProcess({ location: place, directory: join(directory, 'scratch') });
  const reader = new ReadingProcess({ location: place, duckdb: null, directory });
  const { execPath } = process;
  try {
    process.execPath = join(directory, 'no-such-program');
    // A second error of the same process would end the node. Vitest fails a test that leaves an error unhandled.
    await expect(writer.remove([], null)).rejects.toThrow('the process that writes the archive ended');
    await expect(reader.readTrace(new Uint8Array(16), [])).rejects.toThrow('the process that reads the archive ended');
    process.execPath = execPath;
    await writer.remove([], null);
    expect(await reader.readTrace(new Uint8Array(16), [])).toEqual([]);
  } finally {
    process.execPath = execPath;
    await writer.close();
    await reader.close();
  }
});

test('where no process may change its priority, as in the systemd unit, the archive is written and read all the same', async () => {
  const forbidding = `import os from 'node:os'; import { syncBuiltinESMExports } from 'node:module';
    os.setPriority = () => { throw new Error('EPERM') }; syncBuiltinESMExports();`;
  const writer = createWritingProcess({ location: place, directory: join(directory, 'scratch') });
  const reader = new ReadingProcess({ location: place, duckdb: null, directory });
  vi.stubEnv('NODE_OPTIONS', `--import=data:text/javascript,${encodeURIComponent(forbidding)}`);
  try {
    await writer.remove([], null);
    expect(await reader.readTrace(new Uint8Array(16), [])).toEqual([]);
  } finally {
    vi.unstubAllEnvs();
    await writer.close();
    await reader.close();
  }
});
