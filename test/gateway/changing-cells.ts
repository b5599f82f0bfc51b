/** Single-node cells and gateways that last for one test, with cells files that the test can change. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import type { CellState } from '../../src/config/cells-file.ts';
import type { GatewayConfig } from '../../src/config/gateway-flags.ts';
import { TestNode } from '../api/test-node.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { TestGateway } from './test-gateway.ts';

export type CellList = Readonly<
  Record<string, readonly [node: { readonly url: string }, state?: CellState, weight?: number]>
>;

export async function startCell(options: Parameters<typeof TestNode.start>[0] = {}): Promise<TestNode> {
  const node = await TestNode.start(options);
  onTestFinished(() => node.stop());
  return node;
}

export async function startCellGateway(
  initialCells: CellList,
  config: Partial<GatewayConfig> = {},
): Promise<{ readonly url: string; readonly setCells: (cells: CellList) => Promise<void> }> {
  const file = join(createTestDirectory('changing-cells'), 'cells.json');
  const writeCells = (list: CellList): void => {
    const cells = Object.entries(list).map(([name, [{ url }, state = 'write', weight]]) => ({
      name,
      state,
      weight,
      urls: [url],
    }));
    writeFileSync(file, JSON.stringify({ cells }));
  };
  writeCells(initialCells);
  const gateway = await TestGateway.start({ cells: file, ...config });
  onTestFinished(() => gateway.stop());
  return {
    url: gateway.url,
    setCells: (cells) => {
      writeCells(cells);
      return gateway.reloadFiles();
    },
  };
}
