/**
 * Lets a gateway without the admin role check whether a new cell has the deletions and legal holds of the other cells
 * (rule GW3 in docs/protocol.md). Cells of different releases must compute the same digests.
 */
import type { FastifyInstance } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { sha256Hex } from '../../platform/digest.ts';
import type { LogIndex } from '../../raft/types.ts';
import { formatHoldKey } from '../../store/log/hold-list.ts';
import type { ApiOptions } from '../api-options.ts';
import { createRouter, type ResponseBody } from '../v1/route.ts';
import { routes } from '../v1/routes.ts';

/** Returns a digest that does not depend on the order of the items, or null if there are none. */
const digestSet = (items: readonly string[]): string | null =>
  items.length === 0 ? null : sha256Hex(Buffer.from(JSON.stringify(items.toSorted())));

export type CellSummary = ResponseBody<typeof routes.getCellSummary>;

function createTallySummarizer({
  archive,
  cluster,
  executor,
}: ApiOptions): (isLinearizable: boolean) => Promise<CellSummary> {
  let cachedSums: { readonly index: LogIndex; readonly result: Promise<string[]> } | null = null;

  return async (isLinearizable) => {
    if (isLinearizable) await cluster.linearize();
    await archive.loadFiles();
    const { tombstones, isEmpty } = cluster;
    const index = tombstones.newestIndex;
    if (cachedSums?.index !== index) cachedSums = { index, result: executor.run(tombstones.asOf(index).sumByTenant()) };
    return {
      isEmpty,
      tombstones: digestSet(await cachedSums.result),
      holds: digestSet(archive.holds.map(formatHoldKey)),
    };
  };
}

export async function cellRoutes(server: FastifyInstance, options: ApiOptions): Promise<void> {
  const serve = createRouter(server, options.clock);
  const summarize = createTallySummarizer(options);

  serve(routes.getCellSummary, ({ query }) => summarize(query.consistency === 'linearizable'));

  serve(routes.syncCells, async () => {
    throw new QuorateError(
      'conflict',
      'this request covers several cells: send it to a gateway that runs with --cells, without the cell parameter',
    );
  });
}
