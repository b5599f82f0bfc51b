/**
 * The configurations of the model-based test. Each generated sequence of operations runs with one randomly drawn option
 * from each dimension.
 */
import { defaultTenant } from '../../src/common/tenants.ts';
import type { SeededRandom } from '../support/seeded-random.ts';
import { pickWeighted } from './weighted.ts';

type KeepDays = Readonly<Record<string, number>>;

export interface Configuration {
  /** The number of nodes in each cell. Several cells run behind a gateway. */
  readonly cells: readonly number[];
  readonly mode: 'cp' | 'ap';
  readonly hasArchive: boolean;
  readonly hasProofs: boolean;
  /** `--retention`. */
  readonly retentionHours: number;
  /** `--archive-keep`, by service. */
  readonly keepDays: KeepDays;
  /** The `--archive-keep` rules of individual tenants, which take precedence over `keepDays`. */
  readonly keepDaysByTenant: Readonly<Record<string, KeepDays>>;
  /** `--redact-hash user.id` and `--redact password`. */
  readonly redactsAttributes: boolean;
  readonly redactsPrompts: boolean;
  readonly hasAuth: boolean;
  readonly hasAlertRules: boolean;
  /**
   * The tenants in use. If there are several, a request's tenant comes from the `--auth` file if `hasAuth` is set, and
   * from `--tenant-header` otherwise.
   */
  readonly tenants: readonly string[];
  /** `--pack-after`. With `1s`, preload.ts also makes packs tiny. */
  readonly packAfter: '1s' | '5m' | 'off';
}

interface Option {
  readonly weight: number;
  readonly overrides: Partial<Configuration>;
  /** Whether the option can be drawn, given the options chosen for the earlier dimensions. */
  readonly requires?: (configuration: Configuration) => boolean;
}

const defaults: Configuration = {
  cells: [1],
  mode: 'cp',
  hasArchive: false,
  hasProofs: false,
  retentionHours: Infinity,
  keepDays: {},
  keepDaysByTenant: {},
  redactsAttributes: false,
  redactsPrompts: false,
  hasAuth: false,
  hasAlertRules: false,
  tenants: [defaultTenant],
  packAfter: '5m',
};

const hasArchive = (configuration: Configuration): boolean => configuration.hasArchive;
export const hasMultipleTenants = ({ tenants }: Configuration): boolean => tenants.length > 1;

/** The weighted options of each dimension, in the order in which they are drawn. */
export const dimensions: Readonly<Record<string, Readonly<Record<string, Option>>>> = {
  topology: {
    'one-node': { weight: 10, overrides: {} },
    'three-nodes': { weight: 4, overrides: { cells: [3] } },
    'two-cells': { weight: 5, overrides: { cells: [1, 1] } },
    'two-cells-of-3-and-1': { weight: 1, overrides: { cells: [3, 1] } },
  },
  mode: {
    cp: { weight: 3, overrides: {} },
    ap: { weight: 2, overrides: { mode: 'ap' } },
  },
  archive: {
    none: { weight: 1, overrides: {} },
    plain: { weight: 3, overrides: { hasArchive: true } },
    proofs: { weight: 2, overrides: { hasArchive: true, hasProofs: true } },
  },
  // The clock advances in whole hours (see `clockStepsHours` in operations/traces.ts), so the age of a span is never
  // close to the 150-minute retention period.
  retention: {
    forever: { weight: 1, overrides: {} },
    '150m': { weight: 6, overrides: { retentionHours: 2.5 } },
  },
  keep: {
    forever: { weight: 1, overrides: {} },
    uniform: { weight: 1, overrides: { keepDays: { '*': 10 } }, requires: hasArchive },
    'by-service': { weight: 2, overrides: { keepDays: { payment: 400, '*': 10 } }, requires: hasArchive },
  },
  redaction: {
    none: { weight: 3, overrides: {} },
    attributes: { weight: 2, overrides: { redactsAttributes: true } },
    prompts: { weight: 1, overrides: { redactsPrompts: true } },
    both: { weight: 1, overrides: { redactsAttributes: true, redactsPrompts: true } },
  },
  auth: {
    none: { weight: 3, overrides: {} },
    tokens: { weight: 2, overrides: { hasAuth: true } },
  },
  packing: {
    eager: { weight: 8, overrides: { packAfter: '1s' } },
    default: { weight: 1, overrides: {} },
    off: { weight: 1, overrides: { packAfter: 'off' } },
  },
  tenants: {
    none: { weight: 3, overrides: {} },
    two: { weight: 1, overrides: { tenants: ['prod', 'staging'] } },
    three: { weight: 2, overrides: { tenants: [defaultTenant, 'prod', 'staging'] } },
  },
  'tenant-keep': {
    none: { weight: 1, overrides: {} },
    staging: {
      weight: 1,
      overrides: { keepDaysByTenant: { staging: { cart: 400, '*': 10 } } },
      requires: (configuration) => hasArchive(configuration) && hasMultipleTenants(configuration),
    },
  },
  alerts: {
    none: { weight: 1, overrides: {} },
    rules: { weight: 1, overrides: { hasAlertRules: true } },
  },
};

/** Returns a configuration, and its options as `dimension=option`. */
export function drawConfiguration(
  random: SeededRandom,
  alertRandom: SeededRandom,
): { configuration: Configuration; labels: string[] } {
  let configuration = defaults;
  const labels: string[] = [];
  for (const [dimension, options] of Object.entries(dimensions)) {
    // Alert rules affect no operation, so drawing them must not change the operations of a recorded seed.
    const [name, { overrides }] = pickWeighted(
      dimension === 'alerts' ? alertRandom : random,
      options,
      ({ weight, requires }) => (requires?.(configuration) === false ? 0 : weight),
    );
    configuration = { ...configuration, ...overrides };
    labels.push(`${dimension}=${name}`);
  }
  return { configuration, labels };
}

export interface NodePaths {
  readonly archive: string;
  readonly duckdb: string;
  readonly hashKey: string;
  readonly auth: string;
  readonly alertRules: string;
}

/** Returns the environment variables that give a node this configuration. */
export function toEnvironment(configuration: Configuration, paths: NodePaths): Record<string, string> {
  const { mode, retentionHours, keepDays, keepDaysByTenant } = configuration;
  const formatRules = (rules: KeepDays, suffix = ''): string[] =>
    Object.entries(rules).map(([service, days]) => `${service}=${days}d${suffix}`);
  const keep = [
    ...formatRules(keepDays),
    ...Object.entries(keepDaysByTenant).flatMap(([tenant, rules]) => formatRules(rules, `@${tenant}`)),
  ];
  return {
    QUORATE_MODE: mode,
    QUORATE_PACK_AFTER: configuration.packAfter,
    ...(configuration.hasArchive && { QUORATE_ARCHIVE: paths.archive, QUORATE_DUCKDB: paths.duckdb }),
    ...(configuration.hasProofs && { QUORATE_ARCHIVE_PROOFS: 'true' }),
    ...(retentionHours < Infinity && { QUORATE_RETENTION: `${retentionHours * 60}min` }),
    ...(keep.length > 0 && { QUORATE_ARCHIVE_KEEP: keep.join(',') }),
    ...(configuration.redactsAttributes && {
      QUORATE_REDACT: 'password',
      QUORATE_REDACT_HASH: 'user.id',
      QUORATE_REDACT_KEY_FILE: paths.hashKey,
    }),
    ...(configuration.redactsPrompts && { QUORATE_REDACT_PROMPTS: 'true' }),
    ...(configuration.hasAlertRules && { QUORATE_ALERT_RULES: paths.alertRules }),
    ...(configuration.hasAuth && { QUORATE_AUTH: paths.auth }),
    ...(!configuration.hasAuth && hasMultipleTenants(configuration) && { QUORATE_TENANT_HEADER: 'true' }),
  };
}

const alertRule = { alert: 'NoCart', query: '{service:payment} !{service:cart}', after: '1s', expire_after: '36500d' };

export const formatRulesFile = ({ tenants }: Configuration): string =>
  JSON.stringify({ rules: tenants.map((tenant) => ({ ...alertRule, tenant })) });
