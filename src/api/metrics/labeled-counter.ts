/** A counter for the path of every export. The Prometheus client would validate, sort and concatenate the labels each time. */
import type { Registry } from '@prometheus-io/client';
import { registerMetric } from './histogram.ts';

interface TrieNode {
  readonly children: Map<string, TrieNode>;
  sample: { readonly labels: object; value: number } | null;
}

export class LabeledCounter {
  readonly #labelNames: readonly string[];
  readonly #root: TrieNode = { children: new Map(), sample: null };
  readonly #samples: object[] = [];

  constructor(registry: Registry, labelNames: readonly string[], name: string, help: string) {
    this.#labelNames = labelNames;
    registerMetric(registry, { name, help, type: 'counter', labelNames }, () => structuredClone(this.#samples));
    if (labelNames.length === 0) this.add(0);
  }

  /** `labelValues` are in the order of the label names. */
  add(amount: number, ...labelValues: readonly string[]): void {
    let node = this.#root;
    for (const value of labelValues) {
      let next = node.children.get(value);
      if (next === undefined) node.children.set(value, (next = { children: new Map(), sample: null }));
      node = next;
    }
    if (node.sample === null) {
      const labels = Object.fromEntries(this.#labelNames.map((name, index) => [name, labelValues[index]]));
      this.#samples.push((node.sample = { labels, value: 0 }));
    }
    node.sample.value += amount;
  }
}
