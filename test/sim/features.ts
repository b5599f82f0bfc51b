/** The optional features of a run. The seed decides whether each one is enabled, unless the caller does. */

export const features = [
  'archive',
  'barrier',
  'deletions',
  'long-queries',
  'pack-transfer',
  'policy',
  'records',
  'rolling-upgrade',
  'slow-links',
  'tenants',
] as const;
export type Feature = (typeof features)[number];

/** The features that are switched on or off regardless of the seed. */
export type FeatureOverrides = Readonly<Partial<Record<Feature, boolean>>>;

/** Parses the value of `--features`, such as `archive,no-tenants`. */
export function parseFeatures(text: string): FeatureOverrides {
  const overrides: Partial<Record<Feature, boolean>> = {};
  for (const item of text.split(',')) {
    const feature = features.find((name) => item === name || item === `no-${name}`);
    if (feature === undefined)
      throw new Error(`unknown feature "${item}": use ${features.join(', ')}, each optionally with the prefix no-`);
    overrides[feature] = item === feature;
  }
  return overrides;
}

export function formatFeatures(overrides: FeatureOverrides): string {
  return features
    .filter((feature) => feature in overrides)
    .map((feature) => (overrides[feature] === true ? feature : `no-${feature}`))
    .join(',');
}
