/**
 * Derives the pods that Kubernetes would create from the StatefulSet in cluster/k8s, with only the fields that tests
 * need.
 */
import { parseDurationMs } from '../../src/config/flag-values.ts';
import type { Manifest } from './manifest-schema.ts';

export interface StatefulSet extends Manifest {
  readonly spec: {
    readonly replicas: number;
    readonly serviceName: string;
    readonly template: {
      readonly spec: { readonly terminationGracePeriodSeconds: number; readonly containers: readonly [Container] };
    };
  };
}

interface Container {
  readonly env: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: { readonly fieldRef: { readonly fieldPath: string } };
  }[];
  readonly ports: readonly { readonly containerPort: number }[];
  readonly lifecycle: { readonly preStop: { readonly exec: { readonly command: readonly string[] } } };
}

export interface Pod {
  readonly name: string;
  readonly environment: Readonly<Record<string, string>>;
  /** The command that Kubernetes runs before it stops the node. */
  readonly preStop: readonly string[];
}

export function derivePod({ metadata, spec }: StatefulSet, ordinal: number): Pod {
  const name = `${metadata.name}-${ordinal}`;
  const [{ env, lifecycle }] = spec.template.spec.containers;
  const resolveValue = ({ value, valueFrom }: Container['env'][number]): string => {
    if (value !== undefined) return value;
    if (valueFrom?.fieldRef.fieldPath === 'metadata.name') return name;
    throw new Error(`unsupported source of an environment variable: ${JSON.stringify(valueFrom)}`);
  };
  const environment = Object.fromEntries(env.map((variable) => [variable.name, resolveValue(variable)]));
  return { name, environment, preStop: lifecycle.preStop.exec.command };
}

/** Returns the maximum time that the preStop hook waits. */
export function getPreStopWaitMs(statefulSet: StatefulSet): number {
  const { preStop } = derivePod(statefulSet, 0);
  const waitMs = parseDurationMs(preStop[preStop.indexOf('--wait') + 1] ?? '');
  if (typeof waitMs !== 'number') throw new Error('preStop has no --wait');
  return waitMs;
}
