/** Extends `useRequest` with progress and cancellation. A view that uses it must render `<QueryProgress>`. */
import { useRef, useState } from 'preact/hooks';
import type { ProgressReport } from '../../src/common/query-progress.ts';
import type { QueryControl } from '../long-query.ts';
import { type LoadOptions, type RequestState, useRequest } from './use-request.ts';

export interface LongQueryState<Value> extends RequestState<Value> {
  /** Null unless the query is running and has reported progress, which takes about a second. */
  readonly progress: ProgressReport | null;
  /** Whether `value` is an intermediate result. It stays on display if the query is cancelled or fails. */
  readonly isPartial: boolean;
  /** Whether `value` belongs to an earlier key (see `keepsPrevious`). */
  readonly isStale: boolean;
  /** A cancelled query is not polled. It runs again on `retry`, or when the key changes. */
  readonly isCancelled: boolean;
  readonly cancel: () => void;
}

/** The poll interval is at least this multiple of the query's duration, so that an open tab cannot occupy a node. */
const pollDelayFactor = 10;

/** Concurrent queries are done when the slowest one is. */
export function mergeProgress(reports: readonly ProgressReport[]): ProgressReport {
  const remainingMs = Math.max(...reports.map((report) => report.remainingMs ?? Infinity));
  return {
    fraction: Math.min(...reports.map(({ fraction }) => fraction)),
    remainingMs: remainingMs === Infinity ? null : remainingMs,
  };
}

export function useLongQuery<Value>(
  key: string | null,
  load: (control: QueryControl, onPartial: (value: Value) => void) => Promise<Value>,
  { pollIntervalMs = 0, isIncomplete, keepsPrevious = false }: LoadOptions<Value> = {},
): LongQueryState<Value> {
  type Result = { readonly key: string | null; readonly value: Value; readonly isPartial: boolean };
  type Status = { readonly key: string | null; readonly progress?: ProgressReport; readonly isCancelled?: true };
  const [status, setStatus] = useState<Status | null>(null);
  const { progress = null, isCancelled = false } = status?.key === key ? status : {};
  const controllerRef = useRef<AbortController | null>(null);
  const elapsedMs = useRef(0);

  const run = async (obsoleteSignal: AbortSignal, onPartial: (result: Result) => void): Promise<Result> => {
    const controller = (controllerRef.current = new AbortController());
    const { signal } = controller;
    obsoleteSignal.addEventListener('abort', () => controller.abort());
    setStatus(null);
    const reports = new Map<string, ProgressReport>();
    const onProgress = (path: string, report: ProgressReport | null): void => {
      if (report === null) reports.delete(path);
      else reports.set(path, report);
      if (reports.size > 0 && !signal.aborted) setStatus({ key, progress: mergeProgress([...reports.values()]) });
    };
    // A refresh keeps the finished result on display until it has another one.
    const isRefresh = request.value?.key === key && !request.value.isPartial;
    const startedMs = Date.now();
    try {
      const value = await load({ signal, onProgress }, (partial) => {
        if (!isRefresh && !signal.aborted) onPartial({ key, value: partial, isPartial: true });
      });
      // `load` may have taken the cancellation for the failure of an optional request.
      signal.throwIfAborted();
      return { key, value, isPartial: false };
    } finally {
      elapsedMs.current = Date.now() - startedMs;
      // If one of several concurrent queries failed, the others are still running.
      controller.abort();
    }
  };
  const request: RequestState<Result> = useRequest(key, run, {
    keepsPrevious,
    pollIntervalMs: isCancelled ? 0 : pollIntervalMs && Math.max(pollIntervalMs, pollDelayFactor * elapsedMs.current),
    isIncomplete: ({ value, isPartial }) => !isCancelled && !isPartial && isIncomplete?.(value) === true,
  });
  return {
    ...request,
    value: request.value?.value ?? null,
    error: isCancelled ? null : request.error,
    progress: request.isLoading ? progress : null,
    isPartial: request.value?.isPartial === true,
    isStale: request.value !== null && request.value.key !== key,
    isCancelled,
    cancel: () => {
      if (controllerRef.current?.signal.aborted !== false) return;
      setStatus({ key, isCancelled: true });
      controllerRef.current.abort();
    },
  };
}
