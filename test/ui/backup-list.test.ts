import { h } from 'preact';
import { expect, test } from 'vitest';
import type { BackupStatus } from '../../src/common/api-types.ts';
import { BackupList } from '../../ui/views/cluster/backup-list.tsx';
import { createPage } from './render.ts';

const backup: BackupStatus = {
  id: '5f0c1d2e3a4b6978',
  first: 1,
  last: 90_210,
  startMs: 0,
  endMs: 1,
  purgedDeletion: 17,
  gaps: 2,
  isDiscontinued: false,
  index: 90_211,
  atMs: 2,
  needsSearch: true,
};

test('a backup is shown with its range, gaps and purges, and by its ID if its destination is hidden', async () => {
  const backups = [backup, { ...backup, id: 'b', destination: '/backup', host: 'vault' }];
  const text = await createPage(() => ({})).show(h(BackupList, { backups, formatTimestamp: String }));
  for (const fact of [backup.id, '/backup on vault', '1 to 90,210', '2 gaps', 'deletion 17'])
    expect(text).toContain(fact);
});
