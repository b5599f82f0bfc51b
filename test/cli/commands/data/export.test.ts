/** `quorate export` reports success only if it can verify that it has read the whole local log. */
import { cpSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openRealPlatform } from '../../../../src/platform/real/platform.ts';
import { supportedFormatLevels } from '../../../../src/raft/format-level.ts';
import { asIndex, emptyLog } from '../../../../src/raft/types.ts';
import { type HardState, HardStateFile, hardStateSlots } from '../../../../src/store/log/hard-state.ts';
import { TestNode } from '../../../api/test-node.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { runCli } from '../../run-quorate.ts';

const directory = createTestDirectory('data-export', afterAll);
const stoppedDir = join(directory, 'stopped');
let target: TestNode;

beforeAll(async () => {
  await (await TestNode.start({}, stoppedDir)).stopAndKeepData();
  target = await TestNode.start({});
});
afterAll(() => target.stop());

async function updateHardState(dataDir: string, changes: Partial<HardState>): Promise<void> {
  const { disk } = await openRealPlatform({ dataDir });
  const file = await HardStateFile.open(await disk.openSlotFile('hard-state', hardStateSlots));
  await file.write({ ...(file.state ?? expect.fail('the node has no hard state')), ...changes });
  await file.close();
}

const cases: Record<string, readonly [damage: (dataDir: string) => unknown, message: string]> = {
  'a missing local log': [
    // `own` is the recorded end of the local log, which here claims two blocks that do not exist.
    (dataDir) => updateHardState(dataDir, { own: { ...emptyLog, index: asIndex(2) } }),
    '2 blocks missing',
  ],
  'a missing hard state': [(dataDir) => rmSync(join(dataDir, 'hard-state')), 'Cannot verify'],
  'a corrupt hard state': [
    (dataDir) => {
      const path = join(dataDir, 'hard-state');
      writeFileSync(path, Buffer.alloc(statSync(path).size, 0xff));
    },
    'Cannot verify',
  ],
  'a newer format': [
    (dataDir) => updateHardState(dataDir, { formatLevelWritten: supportedFormatLevels.newest + 1 }),
    'newer version',
  ],
};

test('export succeeds if an intact directory has nothing to send', async () => {
  const { code, stdout } = await runCli(['export', '--data', stoppedDir, '--url', target.url]);
  expect([code, stdout]).toEqual([0, expect.stringContaining('Nothing to send')]);
});

test.each(Object.entries(cases))('export fails for a directory with %s', async (name, [damage, message]) => {
  const dataDir = join(directory, name);
  cpSync(stoppedDir, dataDir, { recursive: true });
  await damage(dataDir);
  const { code, stdout, stderr } = await runCli(['export', '--data', dataDir, '--url', target.url]);
  expect([code, stderr]).toEqual([1, expect.stringContaining(message)]);
  expect(stdout).not.toContain('Nothing to send');
});
