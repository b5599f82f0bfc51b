/** A simulated node that receives a backfill and reports its changes. */
import type { ChangesResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import type { ServiceSet } from '../../../src/otlp/services.ts';
import type { WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import type { ExportSource } from '../../../src/service/ingest.ts';
import type { PolicyOptions } from '../../../src/service/policy-flags.ts';
import { StoreCluster } from '../store-cluster.ts';
import { toJsonExport } from './span-export.ts';

export const tracesPerExport = 48;

export async function startNode(policy: PolicyOptions = {}) {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [node] = cluster.nodes;
  node.members = new Map([[node.id, node.address]]);
  node.policy = policy;
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
  // The last minute of the traffic must be complete.
  await cluster.runFor(20_000);
  return {
    cluster,
    node,
    async write(
      traces: readonly (readonly WatchedSpan[])[],
      source: ExportSource = {},
      batchSize = tracesPerExport,
    ): Promise<void> {
      for (let index = 0; index < traces.length; index += batchSize) {
        const body = JSON.stringify(toJsonExport(traces.slice(index, index + batchSize), 0));
        await cluster.scheduler.complete(
          node.runningStore.write(decodeJsonExport(Buffer.from(body), limits).request, source),
        );
      }
    },
    async read(services: ServiceSet = null, tenants?: ReadonlySet<string>): Promise<ChangesResponse> {
      for (let attempt = 0; attempt < 50; attempt += 1) {
        await cluster.runFor(1_000);
        const response = await cluster.scheduler.complete(
          node.runningStore.changes.read({ services, ...(tenants && { tenants }) }),
        );
        if (!response.isReading) return response;
      }
      throw new Error('the node did not catch up with the log');
    },
  };
}
