/** The variants of the day benchmark: questions that add one common feature to a plain question. Only Quorate gets them. */
import { sum } from '../harness/statistics.ts';
import type { Totals } from './payments.ts';
import { billingQuery, expectGroups, type PlainLabel, type Question, revenueMeasure } from './questions.ts';
import { type DayTruth, secondTenant } from './traffic.ts';
import { calendarZone, slowThresholdMs } from './variant-truth.ts';

export interface Variant {
  readonly label: string;
  /** The nearest plain question, with which the report compares its cost. */
  readonly plainLabel: PlainLabel;
  readonly question: Question;
}

const revenueByCurrency = `${revenueMeasure}&by=payment.currency`;

export function listVariants(truth: DayTruth, isMessy: boolean): Variant[] {
  const { range, keys, variants } = truth;
  const billing = { range, query: billingQuery };
  const revenue = sum(Object.values(truth.revenueByCurrency));
  const cleanVariants: Variant[] = [
    {
      label: 'revenue in a range that ends now',
      plainLabel: 'revenue by currency',
      question: {
        ...billing,
        range: variants.recentRange,
        parameters: revenueByCurrency,
        expected: expectGroups(variants.recentRevenueByCurrency),
      },
    },
    {
      label: 'revenue from decimal strings',
      plainLabel: 'revenue by currency',
      question: {
        ...billing,
        parameters: 'measure=sum(payment.amount)&by=payment.currency',
        expected: { total: revenue / 100, groups: convertFromCents(truth.revenueByCurrency) },
      },
    },
    {
      label: 'revenue by two keys',
      plainLabel: 'revenue by merchant and hour',
      question: {
        ...billing,
        parameters: `${revenueMeasure}&by=payment.merchant&by=payment.currency`,
        expected: expectGroups(variants.revenueByMerchantAndCurrency),
      },
    },
    {
      label: 'revenue by three keys',
      plainLabel: 'revenue by merchant and hour',
      question: {
        ...billing,
        parameters: `${revenueMeasure}&by=payment.merchant&by=payment.currency&by=error`,
        expected: expectGroups(variants.revenueByMerchantCurrencyAndError),
      },
    },
    {
      label: 'error rate by currency',
      plainLabel: 'revenue by currency',
      question: {
        ...billing,
        parameters: 'measure=error_rate&by=payment.currency',
        expected: { total: variants.errorRate, groups: variants.errorRateByCurrency },
      },
    },
    {
      label: 'revenue of slow payments',
      plainLabel: 'revenue by currency',
      question: {
        range,
        query: `${billingQuery} >${slowThresholdMs}ms`,
        parameters: revenueByCurrency,
        expected: expectGroups(variants.slowRevenueByCurrency),
      },
    },
    {
      label: 'slow spans by HTTP method',
      plainLabel: 'spans by HTTP method',
      question: {
        range,
        query: `>${slowThresholdMs}ms`,
        parameters: `measure=count&by=${keys.method}`,
        expected: expectGroups(variants.slowSpansByMethod),
      },
    },
    {
      label: 'paying customers by currency',
      plainLabel: 'paying customers',
      question: {
        ...billing,
        parameters: 'measure=distinct(customer.id)&by=payment.currency',
        expected: { total: truth.customers, groups: variants.customersByCurrency },
      },
    },
    {
      label: 'revenue by calendar day',
      plainLabel: 'revenue by currency',
      question: {
        ...billing,
        parameters: `${revenueByCurrency}&step=1d&timeZone=${calendarZone.name}`,
        expected: expectGroups(variants.revenueByCurrencyAndLocalDay),
      },
    },
    {
      label: 'revenue by a key of the root span',
      plainLabel: 'revenue from mobile clients',
      question: {
        ...billing,
        parameters: `${revenueMeasure}&by=root.client.channel`,
        expected: expectGroups(variants.revenueByChannel),
      },
    },
  ];
  if (!isMessy) return cleanVariants;
  return [
    ...cleanVariants,
    {
      label: 'revenue by tenant',
      plainLabel: 'revenue by currency',
      question: {
        ...billing,
        tenants: ['default', secondTenant],
        parameters: `${revenueMeasure}&by=quorate.tenant`,
        expected: expectGroups({ default: revenue, [secondTenant]: truth.secondTenantRevenue }),
      },
    },
    {
      label: 'revenue by a key of log records',
      plainLabel: 'revenue by currency',
      question: {
        ...billing,
        parameters: `${revenueMeasure}&by=review.outcome`,
        expected: expectGroups(variants.revenueByReviewOutcome),
      },
    },
  ];
}

/** Division rounds correctly, so it gives the same double as parsing the exact decimal. */
const convertFromCents = (totals: Totals): Totals =>
  Object.fromEntries(Object.entries(totals).map(([key, cents]) => [key, cents / 100]));
