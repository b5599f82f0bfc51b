/**
 * Gives equal rollup labels the same object. Consecutive index windows have nearly the same series, so a query then
 * classifies each series once, and a cached window holds only references. No result depends on the sharing.
 */
import type { StringColumn } from '../varint.ts';
import { createLabels, decodeLabels, type LabelFactory } from './block-rollups.ts';
import type { LabelColumns } from './rollup-columns.ts';
import type { RollupLabels } from './rollups.ts';

/** A pool that reaches this size starts again, because span names can contain IDs. */
const maxPooledLabels = 32_768;
/** Bounds the linear search among the series of one operation of a service. */
const maxSeriesPerOperation = 128;
/** The approximate memory usage of one label object and its strings. */
const bytesPerLabels = 300;

export interface DecodedLabels {
  /** See `Rollups.labels`. */
  readonly labels: readonly (RollupLabels | null)[];
  /** The approximate memory usage of the labels that were not in the pool. */
  readonly allocatedBytes: number;
}

interface PooledLabels {
  readonly bits: number;
  readonly labels: RollupLabels;
}

export class LabelPool {
  /** By operation and stored service. */
  readonly #series = new Map<string, Map<string, PooledLabels[]>>();
  #size = 0;

  decode(columns: LabelColumns, strings: StringColumn): DecodedLabels {
    let allocatedBytes = 0;
    const getLabels: LabelFactory = (service, version, operation, to, bits) => {
      if (this.#size >= maxPooledLabels) this.clear();
      const byService = this.#series.getOrInsertComputed(operation, createServiceMap);
      const candidates = byService.getOrInsertComputed(service, createCandidates);
      for (const candidate of candidates) {
        const { labels } = candidate;
        if (candidate.bits === bits && labels.to === to && labels.version === version) return labels;
      }
      const labels = createLabels(service, version, operation, to, bits);
      allocatedBytes += bytesPerLabels;
      if (candidates.length < maxSeriesPerOperation) {
        candidates.push({ bits, labels });
        this.#size += 1;
      }
      return labels;
    };
    const labels = decodeLabels(columns, strings, getLabels);
    return { labels, allocatedBytes };
  }

  clear(): void {
    this.#series.clear();
    this.#size = 0;
  }
}

const createServiceMap = (): Map<string, PooledLabels[]> => new Map();
const createCandidates = (): PooledLabels[] => [];
