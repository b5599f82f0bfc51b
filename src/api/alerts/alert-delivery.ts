/** What all receivers of alerts have in common: only the leader delivers, and it reports its failures. */
import type { TraceStore } from '../../service/trace-store.ts';
import type { DeliveryLoopOptions } from '../outbound/delivery-loop.ts';

export interface DeliveryDeps extends Pick<DeliveryLoopOptions, 'clock' | 'logger' | 'client'> {
  readonly store: Pick<TraceStore, 'alerts' | 'cluster' | 'events'>;
}

export const createAlertLoopOptions = (target: string, { store, ...deps }: DeliveryDeps): DeliveryLoopOptions => ({
  ...deps,
  target,
  failureMessage: 'alert delivery failed and will be retried',
  isActive: () => store.cluster.replicaStatus?.role === 'leader',
  report: (failure) => store.alerts.reportDelivery(target, failure),
});
