/** Stores the same spans on one node and across the cells of a gateway, and runs TraceQL metrics on them. */
import { expect } from 'vitest';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { type JsonSpan, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const endSeconds = Math.floor(Date.now() / 60_000) * 60;
export const timeRange = { start: String(endSeconds - 600), end: String(endSeconds) };
export const targets = ['node', 'gateway'] as const;
export type Target = (typeof targets)[number];

export type AnyValue = Readonly<Record<string, unknown>>;
export const toAttributes = (values: Readonly<Record<string, AnyValue>>): object[] =>
  Object.entries(values).map(([key, value]) => ({ key, value }));

let spanCount = 0;

/** Returns a span within `timeRange`, by default in a trace of its own. */
export function createSpan(span: Partial<JsonSpan> = {}, durationNs = 1_000n): JsonSpan {
  spanCount += 1;
  const { startNs = toNs(endSeconds * 1_000 - 90_000) } = span;
  return { trace: `t${spanCount}`, id: `s${spanCount}`, name: 'pay', startNs, endNs: startNs + durationNs, ...span };
}

export interface MetricResponse {
  /** The value of each series, or the sum of its samples, keyed by the values of its labels. */
  readonly values: Readonly<Record<string, number>>;
  readonly seriesCount: number;
  readonly status: string | undefined;
  readonly message: string | undefined;
  readonly headers: Headers;
}

interface MetricBody extends Pick<MetricResponse, 'status' | 'message'> {
  readonly series: readonly {
    readonly labels: readonly { readonly value: AnyValue }[];
    readonly value?: number | string;
    readonly samples?: readonly { readonly value?: number | string }[];
  }[];
}

export class MetricClient {
  readonly node: TestNode;
  readonly cells: FederatedCells;

  private constructor(node: TestNode, cells: FederatedCells) {
    this.node = node;
    this.cells = cells;
  }

  static async start(): Promise<MetricClient> {
    return new MetricClient(...(await Promise.all([TestNode.start(), FederatedCells.start(2)])));
  }

  /** Sends all spans to the node, and alternate spans to each cell. */
  async send(spans: readonly JsonSpan[]): Promise<void> {
    await sendSpans(this.node.url, spans);
    for (const [cell, { url }] of this.cells.nodes.entries())
      await sendSpans(
        url,
        spans.filter((_, index) => index % 2 === cell),
      );
  }

  getUrl(target: Target): string {
    return `${target === 'node' ? this.node.url : this.cells.url}/tempo/api`;
  }

  /** Runs a range query if the parameters include a step, and otherwise an instant query. */
  async query(target: Target, q: string, parameters: Readonly<Record<string, string>> = {}): Promise<MetricResponse> {
    const path = 'step' in parameters ? 'query_range' : 'query';
    const search = new URLSearchParams({ q, exemplars: '0', ...timeRange, ...parameters });
    const response = await fetch(`${this.getUrl(target)}/metrics/${path}?${search.toString()}`);
    const text = await response.text();
    expect(response.status, text.slice(0, 200)).toBe(200);
    const { series, status, message } = JSON.parse(text) as MetricBody;
    const entries = series.map(({ labels, samples, ...instant }): [string, number] => [
      labels.flatMap(({ value }) => Object.values(value).map(String)).join(' '),
      (samples ?? [instant]).reduce((sum, { value = 0 }) => sum + Number(value), 0),
    ]);
    return {
      values: Object.fromEntries(entries),
      seriesCount: series.length,
      status,
      message,
      headers: response.headers,
    };
  }

  async stop(): Promise<void> {
    await Promise.all([this.node.stop(), this.cells.stop()]);
  }
}
