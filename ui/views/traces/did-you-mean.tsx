/**
 * Suggests a correction for a search without results: a misspelled service or attribute, or a field that needs a colon.
 */
import { replaceParameters } from '../../router.ts';
import { fetchAttributeKeys, getJson } from '../../api.ts';
import { suggestQueries } from '../../search-box/query-correction.ts';
import { formatQueryValue } from '../../search-box/query-syntax.ts';
import { parseValueQuery } from '../../search-box/value-search.ts';
import { useRequest } from '../../shared/use-request.ts';
import { correctFieldOperator, correctAttributeKey, extractAttributeKeys } from './key-correction.ts';
import { findNearestName } from '../../../src/common/nearest-name.ts';
import { type CallRates, isComplete } from '../services/rates.ts';

const serviceConditionPattern = /(^|[\s({-])service([:=])(?:"([^"\\]+)"|([^\s"(){}*/]+))(?=$|[\s)}])/;

export function DidYouMean({ query }: { readonly query: string }) {
  const value = parseValueQuery(query);
  return value === null ? <NameCorrection query={query} /> : <SimilarValues value={value} />;
}

/** The value may be part of a stored one. */
function SimilarValues({ value }: { readonly value: string }) {
  const { value: queries } = useRequest(value, () => suggestQueries(value));
  return (
    <>
      {[...(queries ?? []).filter((q) => q !== value), `text:${formatQueryValue(value)}`].map((q) => (
        <button key={q} onClick={() => replaceParameters({ q })}>
          Search for <code>{q}</code>
        </button>
      ))}
    </>
  );
}

function NameCorrection({ query }: { readonly query: string }) {
  const [, prefix = '', operator = '', quotedName, bareName = ''] = serviceConditionPattern.exec(query) ?? [];
  const name = quotedName ?? bareName;
  const { value: services } = useRequest(name || null, async (signal) => {
    const rates = await getJson<CallRates>('/api/v1/services', {}, signal);
    return isComplete(rates) ? rates.series.map((entry) => entry.name) : null;
  });
  const { value: storedKeys } = useRequest(extractAttributeKeys(query).join(' ') || null, fetchAttributeKeys);
  const correctedQuery = correctFieldOperator(query);
  if (correctedQuery !== null)
    return (
      <>
        <code>=</code> matches an attribute. Use <code>:</code> for the built-in field.{' '}
        <button onClick={() => replaceParameters({ q: correctedQuery })}>
          Search for <code>{correctedQuery}</code>
        </button>
      </>
    );
  const keyCorrection = correctAttributeKey(query, storedKeys ?? []);
  if (keyCorrection !== null)
    return (
      <>
        Spans in the last hour have <code>{keyCorrection.suggestion}</code>, but not <code>{keyCorrection.key}</code>.{' '}
        <button onClick={() => replaceParameters({ q: keyCorrection.query })}>
          Search for <code>{keyCorrection.query}</code>
        </button>
      </>
    );
  if (services === null || services.includes(name)) return null;
  const closestService =
    services.find((entry) => entry.toLowerCase() === name.toLowerCase()) ?? findNearestName(name, services);
  return (
    <>
      No service named <bdi>{name}</bdi> was seen in the last hour.{' '}
      {closestService === undefined ? null : (
        <button
          onClick={() =>
            replaceParameters({
              q: query.replace(
                serviceConditionPattern,
                () => `${prefix}service${operator}${formatQueryValue(closestService)}`,
              ),
            })
          }
        >
          Search for <code>service:{formatQueryValue(closestService)}</code>
        </button>
      )}
    </>
  );
}
