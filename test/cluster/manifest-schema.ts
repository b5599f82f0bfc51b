/** Validates Kubernetes manifests against the API schemas, without a cluster. */
import * as certManager from '@kubernetes-models/cert-manager/cert-manager.io/v1';
import * as monitoring from '@kubernetes-models/prometheus-operator/monitoring.coreos.com/v1';
import * as apps from 'kubernetes-models/apps/v1';
import * as networking from 'kubernetes-models/networking.k8s.io/v1';
import * as policy from 'kubernetes-models/policy/v1';
import * as core from 'kubernetes-models/v1';

interface Model {
  readonly prototype: { validate(): void };
}

const modelsByApiVersion: Readonly<Record<string, object>> = {
  v1: core,
  'apps/v1': apps,
  'networking.k8s.io/v1': networking,
  'policy/v1': policy,
  'cert-manager.io/v1': certManager,
  'monitoring.coreos.com/v1': monitoring,
};

export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name: string };
}

/**
 * Returns the validation errors of `manifest`. The schemas allow unknown fields, which the API server then drops.
 * However, the validator reads every field that the schema defines, so a field that it never reads must be misspelled.
 */
export function validateManifest(manifest: Manifest): string[] {
  const { apiVersion, kind } = manifest;
  const model = (modelsByApiVersion[apiVersion] as Readonly<Record<string, Model>> | undefined)?.[kind];
  if (model === undefined) return [`there is no ${kind} in ${apiVersion}`];
  const unreadPaths = new Set<string>();
  try {
    model.prototype.validate.call(trackReads(manifest, '', unreadPaths));
  } catch (error) {
    return [String(error)];
  }
  return [...unreadPaths].map((path) => `${path} is unknown`);
}

/** Wraps `value` in proxies that keep the path of each field in `unreadPaths` until the field is read. */
function trackReads<Value>(value: Value, path: string, unreadPaths: Set<string>): Value {
  if (typeof value !== 'object' || value === null) return value;
  const isList = Array.isArray(value);
  const children = new Map(
    Object.entries(value).map(([name, child]) => {
      if (!isList) unreadPaths.add(`${path}/${name}`);
      return [name, trackReads(child as unknown, `${path}/${name}`, unreadPaths)];
    }),
  );
  return new Proxy(value, {
    get: (target, name, self) => {
      if (typeof name !== 'string' || !children.has(name)) return Reflect.get(target, name, self) as unknown;
      unreadPaths.delete(`${path}/${name}`);
      return children.get(name);
    },
  });
}
