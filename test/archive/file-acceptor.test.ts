/**
 * An operator can accept the current contents of an archive file that no longer matches its checksum. The request is
 * handed to the purger, which replaces the file.
 */
import { expect, test } from 'vitest';
import { FileAcceptor } from '../../src/archive/file-acceptor.ts';
import { toParquetKey } from '../../src/archive/file-name.ts';
import { silentLogger } from '../../src/common/logger.ts';
import type { RaftNode } from '../../src/replication/raft-node.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { ManualClock } from '../support/manual-clock.ts';

const file = { name: 'file' } as ArchivedFile;

test.each([
  { history: 'has always been listed', adoptions: [] },
  { history: 'kept its name because a take-over failed to rename it', adoptions: [{ names: ['file'], files: [file] }] },
  {
    history: 'was dropped by one take-over and adopted by the next',
    adoptions: [
      { names: ['file'], files: [] },
      { names: [], files: [file] },
    ],
  },
])('accepts a file that $history', async ({ adoptions }) => {
  const clock = new ManualClock();
  const entries: object[] = [
    { what: 'files', files: [file] },
    ...adoptions.map((step) => ({ what: 'adopt', ...step })),
  ];
  const group = { replica: { status: { role: 'leader' } } };
  const context = { archiveJournal: { entries }, platform: { clock }, logger: silentLogger };
  const acceptor = new FileAcceptor({ group, requireGroup: () => group, context } as unknown as RaftNode);

  const replacement = acceptor.accept({ file, sha256: 'abc', ticket: 'INC-3', by: 'ada' }).catch(String);
  expect(acceptor.pendingRequest).toMatchObject({ file });
  entries.push({ what: 'clean', names: ['file'], files: [{ name: 'rewritten' }] });
  clock.advance(1_000);
  expect(await replacement).toBe(toParquetKey('rewritten'));
});
