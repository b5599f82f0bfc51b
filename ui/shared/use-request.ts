/** A hook that loads data for a component, with optional polling. */
import { useEffect, useRef, useState } from 'preact/hooks';

export interface RequestState<Value> {
  /** The latest result for the current key, which is kept during a poll or a retry. Null until one arrives. */
  readonly value: Value | null;
  readonly error: unknown;
  readonly isLoading: boolean;
  readonly retry: () => void;
}

interface PollOptions<Value> {
  /** 0 disables polling. */
  readonly pollIntervalMs?: number;
  /** Whether the result lacks data that may arrive soon. If so, the request is repeated after a short delay. */
  readonly isIncomplete?: (value: Value) => boolean;
}

export interface LoadOptions<Value> extends PollOptions<Value> {
  /**
   * Keeps the previous key's result until a new one arrives, even if the new request fails. The view must then label
   * the result by what it was requested for, and not by the current parameters.
   */
  readonly keepsPrevious?: boolean;
}

const minRetryDelayMs = 2_000;
/** The retry delay is at least this multiple of the request's duration. */
const retryDelayFactor = 20;

/** Returns the delay before an empty or incomplete result is requested again. */
export const getRetryDelayMs = (elapsedMs: number): number => Math.max(minRetryDelayMs, retryDelayFactor * elapsedMs);

/** Returns the time until the next request, or null if none is needed. */
export function getPollIntervalMs<Value>(
  value: Value | null,
  elapsedMs: number,
  { pollIntervalMs = 0, isIncomplete = () => false }: PollOptions<Value>,
): number | null {
  if (value !== null && isIncomplete(value)) return Math.min(pollIntervalMs || Infinity, getRetryDelayMs(elapsedMs));
  return pollIntervalMs === 0 ? null : pollIntervalMs;
}

/** Delays a request, so that none is sent while the user steps quickly through spans. Rejects if it is aborted. */
export async function debounce(signal: AbortSignal, delayMs = 200): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, delayMs));
  signal.throwIfAborted();
}

/** Exponential backoff: doubles the interval for each consecutive error. */
export const applyBackoff = (pollIntervalMs: number, errorCount: number): number =>
  Math.min(Math.max(pollIntervalMs, maxBackoffMs), pollIntervalMs * 2 ** errorCount);
const maxBackoffMs = 30_000;

/**
 * Calls `load` on mount and whenever `key` changes, and polls according to `options` while the page is visible. `load`
 * receives a signal that aborts obsolete requests, and a callback for partial results. While `key` is null, nothing is
 * requested, and the state remains loading.
 */
export function useRequest<Value>(
  key: string | null,
  load: (signal: AbortSignal, onPartial: (partialValue: Value) => void) => Promise<Value>,
  options: LoadOptions<Value> = {},
): RequestState<Value> {
  type KeyedState = Omit<RequestState<Value>, 'retry'> & { readonly key: string | null };
  const toLoading = (previous: KeyedState): KeyedState => {
    const value = previous.key === key || options.keepsPrevious === true ? previous.value : null;
    return { key, value, error: null, isLoading: true };
  };
  const [storedState, setState] = useState<KeyedState>({ key, value: null, error: null, isLoading: true });
  // The first render with a new key precedes the effect that starts its request.
  const state = storedState.key === key ? storedState : toLoading(storedState);
  const [attempt, setAttempt] = useState(0);
  const elapsedMs = useRef(0);
  const errorCount = useRef(0);
  useEffect(() => {
    setState(toLoading);
    if (key === null) return undefined;
    const controller = new AbortController();
    const startedMs = Date.now();
    const onPartial = (value: Value): void =>
      void (controller.signal.aborted || setState({ key, value, error: null, isLoading: true }));
    load(controller.signal, onPartial).then(
      (value) => {
        if (controller.signal.aborted) return;
        elapsedMs.current = Date.now() - startedMs;
        errorCount.current = 0;
        setState({ key, value, error: null, isLoading: false });
      },
      (error: unknown) => {
        if (controller.signal.aborted) return;
        errorCount.current += 1;
        setState(({ value }) => ({ key, value, error, isLoading: false }));
      },
    );
    return () => controller.abort();
  }, [key, attempt]);
  const retry = (): void => setAttempt((previous) => previous + 1);
  const isLoading = useRef(true);
  isLoading.current = state.isLoading;
  const baseIntervalMs = getPollIntervalMs(state.value, elapsedMs.current, options);
  const intervalMs = baseIntervalMs && applyBackoff(baseIntervalMs, errorCount.current);
  useEffect(() => {
    if (intervalMs === null) return undefined;
    // Skip a poll while a request is in flight, so that a slow request can finish.
    const timer = setInterval(() => document.hidden || isLoading.current || retry(), intervalMs);
    return () => clearInterval(timer);
  }, [intervalMs]);
  return { value: state.value, error: state.error, isLoading: state.isLoading, retry };
}
