/** `quorate cluster sync-cells`: copies deletions and legal holds between the cells of a gateway. */
import type { ResponseBody } from '../../../api/v1/route.ts';
import type { routes } from '../../../api/v1/routes.ts';
import { connectionSettings } from '../../../config/client-flags.ts';
import { defineSettings } from '../../../config/settings.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { formatTable } from '../../output/table.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';

/** The gateway responds only after the copy, which takes one commit for each hold. */
const idleTimeoutMs = 600_000;

const syncCellsSettings = defineSettings({ ...connectionSettings });

export const clusterSyncCells = defineClientCommand({
  command: 'sync-cells',
  describe: "Copy all deletions and legal holds to a gateway's cells that lack them",
  settings: syncCellsSettings,
  run: async ({ url }) => {
    const { cells } = (await fetchJson(url, '/api/v1/cluster/sync-cells', { body: {}, idleTimeoutMs })) as ResponseBody<
      typeof routes.syncCells
    >;
    const rows = cells.map(({ cell, tombstones, holds }) => [sanitizeForTerminal(cell), `${tombstones}`, `${holds}`]);
    process.stdout.write(`${formatTable(['CELL', 'COPIED TOMBSTONES', 'COPIED HOLDS'], rows)}\n`);
  },
});
