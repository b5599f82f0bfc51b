/** Loads the quick map, which may be an estimate, and scans all spans only when the user asks for it. */
import { useState } from 'preact/hooks';
import { ApiError, type QueryParameters } from '../../api.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import { type LongQueryState, useLongQuery } from '../../shared/use-long-query.ts';
import type { LoadOptions } from '../../shared/use-request.ts';
import { fetchMap, isExactMap, type TimedServiceMap } from './service-map.ts';

interface ServiceMapState extends Pick<LongQueryState<TimedServiceMap>, 'value' | 'error' | 'retry' | 'isCancelled'> {
  /** For `<QueryProgress>`. */
  readonly queries: readonly LongQueryState<TimedServiceMap>[];
  /** Starts the full scan. Null if it has been started, or if the map is exact. */
  readonly scanAll: (() => void) | null;
}

/** Nothing is requested while `key` is null. */
export function useServiceMap(
  key: string | null,
  period: ViewPeriod,
  neighborhood: QueryParameters,
  options?: LoadOptions<TimedServiceMap>,
): ServiceMapState {
  const [scanKey, setScanKey] = useState<string | null>(null);
  // A return to an earlier period must not start another scan.
  if (scanKey !== null && scanKey !== key) setScanKey(null);
  const isScanning = key !== null && scanKey === key;
  const quick = useLongQuery(key, (control) => fetchMap(period, neighborhood, control, 'quick'), options);
  const full = useLongQuery(isScanning ? key : null, (control) => fetchMap(period, neighborhood, control, 'full'));
  const { error, retry } = isScanning ? full : quick;
  // A busy node can miss the deadline of the quick map, whereas a long query waits.
  const hasTimedOut = quick.error instanceof ApiError && quick.error.code === 'unavailable';
  const canScan = !isScanning && (hasTimedOut || (quick.value !== null && !quick.isStale && !isExactMap(quick.value)));
  return {
    value: full.value ?? quick.value,
    error,
    retry,
    isCancelled: quick.isCancelled,
    queries: [quick, full],
    scanAll: canScan ? () => setScanKey(key) : null,
  };
}
