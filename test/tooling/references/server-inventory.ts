/**
 * Lists the metrics and MCP tools of a running node and gateway. Components register these as they start, so no table
 * in the code has them all.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { mock } from 'node:test';
import { Client, StreamableHTTPClientTransport, type Tool } from '@modelcontextprotocol/client';
import { Registry } from '@prometheus-io/client';
import { allocatePort } from '../../../src/cli/dev/local-ports.ts';
import type { MetricDescriptor } from '../../../src/api/metrics/histogram.ts';
import { InProcessCluster } from '../../promises/in-process-cluster.ts';
import { restoreLimits } from '../../support/time-limits.ts';

export interface ServerInventory {
  readonly nodeMetrics: readonly MetricDescriptor[];
  readonly gatewayMetrics: readonly MetricDescriptor[];
  readonly tools: readonly Tool[];
}

export async function inspectServers(): Promise<ServerInventory> {
  const sink = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(sink, 'listening');
  const cluster = new InProcessCluster(`127.0.0.1:${(sink.address() as AddressInfo).port}`);
  try {
    const nodeUrl = await cluster.addNode('n1', { cluster: `n1=127.0.0.1:${await allocatePort()}` });
    const gatewayUrl = await cluster.addGateway({
      cells: cluster.writeJsonFile('cells.json', { cells: [{ name: 'a', state: 'write', urls: [nodeUrl] }] }),
      auth: cluster.writeJsonFile('gateway-auth.json', { anonymous: ['metrics'] }),
    });
    return {
      nodeMetrics: await scrapeMetrics(nodeUrl),
      gatewayMetrics: await scrapeMetrics(gatewayUrl),
      tools: await fetchTools(nodeUrl),
    };
  } finally {
    await cluster.stop();
    sink.close();
    // In a test run, the cluster extends deadlines that docs/limits.md lists.
    restoreLimits();
  }
}

/** The types of the Prometheus client omit `labelNames`, and declare `type` as a number. */
export const listRegisteredMetrics = (registry: Registry): MetricDescriptor[] =>
  registry.getMetricsAsArray() as unknown as MetricDescriptor[];

/** Reads the registry that serves the scrape, because the response lacks the labels of metrics without a series. */
async function scrapeMetrics(url: string): Promise<MetricDescriptor[]> {
  const { mock: spy } = mock.method(Registry.prototype, 'metrics');
  try {
    const body = await (await fetch(`${url}/metrics`)).text();
    const registry = spy.calls[0]?.this;
    assert(registry instanceof Registry, `the scrape failed: ${body}`);
    return listRegisteredMetrics(registry as Registry);
  } finally {
    spy.restore();
  }
}

async function fetchTools(url: string): Promise<Tool[]> {
  const client = new Client({ name: 'docs', version: '1' });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${url}/mcp`)));
  const { tools } = await client.listTools();
  await client.close();
  return tools;
}
