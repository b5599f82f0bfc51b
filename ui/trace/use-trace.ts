/** A whole trace, for a view that shows more than one, or only a part of it. */
import { useEffect, useState } from 'preact/hooks';
import { type ApiError, buildRequestPath } from '../api.ts';
import type { LoadedTrace } from './worker-protocol.ts';
import { TraceReader } from './reader.ts';

export interface ReadTrace {
  /** null: it is not read yet. */
  readonly opened: LoadedTrace | null;
  /** Answers questions about its spans; null: it is not read yet. */
  readonly reader: TraceReader | null;
  readonly error: ApiError | null;
}

const nothing: ReadTrace = { opened: null, reader: null, error: null };

/** With `afterMs`, it only begins when the reader has stayed at this trace for so long. */
export function useTrace(traceId: string, { afterMs = 0 } = {}): ReadTrace {
  const [read, setRead] = useState(nothing);
  useEffect(() => {
    setRead(nothing);
    let reader: TraceReader | null = null;
    const timer = setTimeout(() => {
      const its = new TraceReader(buildRequestPath(`/api/v1/traces/${encodeURIComponent(traceId)}`), {
        onTrace: (opened) => {
          if (opened.isComplete) setRead({ opened, reader: its, error: null });
        },
        onError: (error) => setRead({ ...nothing, error }),
      });
      reader = its;
    }, afterMs);
    return () => {
      clearTimeout(timer);
      reader?.close();
    };
  }, [traceId]);
  return read;
}
