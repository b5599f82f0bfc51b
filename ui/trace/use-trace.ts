/** A hook that loads a complete trace, for the comparison view and the list preview. */
import { useEffect, useState } from 'preact/hooks';
import type { ApiError } from '../api.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import { TraceReader } from './trace-reader.ts';

export interface TraceLoadState {
  /** Null while loading. */
  readonly loaded: AnalyzedTrace | null;
  /** Provides span details. Null while loading. */
  readonly reader: TraceReader | null;
  readonly error: ApiError | null;
}

const initialState: TraceLoadState = { loaded: null, reader: null, error: null };

/** Loading is debounced: it starts only after `traceId` has been unchanged for `delayMs`. */
export function useTrace(traceId: string, { delayMs = 0 } = {}): TraceLoadState {
  const [state, setState] = useState(initialState);
  useEffect(() => {
    setState(initialState);
    let reader: TraceReader | null = null;
    const timer = setTimeout(() => {
      reader = new TraceReader(traceId, {
        onTrace: (loaded) => {
          if (loaded.isComplete) setState({ loaded, reader, error: null });
        },
        onError: (error) => setState({ ...initialState, error }),
      });
    }, delayMs);
    return () => {
      clearTimeout(timer);
      reader?.close();
    };
  }, [traceId]);
  return state;
}
