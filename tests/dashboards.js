// Checks the units and options of dashboards against Grafana's packages, and sends made-up answers through the transformations of their tables.
// tests/dashboards runs this. DashboardTests checks the queries on a real Prometheus.
const fs = require('fs');
const { JSDOM } = require('jsdom');

// Grafana's libraries expect a browser when they load.
const { window } = new JSDOM('', { url: 'http://localhost' });
for (const name of ['window', 'document', 'navigator', 'localStorage']) {
  Object.defineProperty(globalThis, name, { value: window[name] });
}

const { data, schema, rxjs } = require('grafana');

const ROWS = [1, 2];
const units = data.getValueFormatterIndex();
data.standardTransformersRegistry.setInit(() =>
  [data.standardTransformers.mergeTransformer, data.standardTransformers.organizeFieldsTransformer].map(one => ({
    id: one.id,
    name: one.name,
    transformation: async () => one,
  })),
);

function checkUnits({ fieldConfig: { defaults, overrides } }) {
  const overridden = overrides.flatMap(one => one.properties).filter(property => property.id === 'unit');
  return [defaults.unit, ...overridden.map(property => property.value)]
    .filter(unit => unit !== undefined && !units[unit])
    .map(unit => `Grafana has no unit '${unit}'`);
}

function checkOptions({ options, fieldConfig: { defaults } }) {
  const choices = [
    [options.legend?.displayMode, schema.LegendDisplayMode],
    [options.tooltip?.mode, schema.TooltipDisplayMode],
    [options.tooltip?.sort, schema.SortOrder],
    [options.graphMode, schema.BigValueGraphMode],
    [options.textMode, schema.BigValueTextMode],
    [options.displayMode, schema.BarGaugeDisplayMode],
    [options.orientation, schema.VizOrientation],
    [options.reduceOptions?.calcs[0], data.ReducerID],
    [defaults.color?.mode, data.FieldColorModeId],
    [defaults.thresholds?.mode, data.ThresholdsMode],
    [defaults.custom?.stacking?.mode, schema.StackingMode],
    [defaults.custom?.showPoints, schema.VisibilityMode],
  ];
  return choices
    .map(([value, kind]) => [value, Object.values(kind)])
    .filter(([value, allowed]) => value !== undefined && !allowed.includes(value))
    .map(([value, allowed]) => `expected one of ${allowed.join(', ')}, found '${value}'`);
}

// Returns the frame that Grafana makes of Prometheus' answer. Its labels are those of the query's outermost aggregation.
function imitateAnswer(target, _, targets) {
  const labels = /by \(([^)]*)\)/.exec(target.expr)[1].split(', ').sort();
  const value = targets.length > 1 ? `Value #${target.refId}` : 'Value';
  return data.toDataFrame({
    refId: target.refId,
    fields: [
      { name: 'Time', type: 'time', values: ROWS.map(() => 0) },
      ...labels.map(name => ({ name, type: 'string', values: ROWS.map(row => `${name} ${row}`) })),
      { name: value, type: 'number', values: ROWS },
    ],
  });
}

async function checkTable(panel) {
  const frames = panel.targets.map(imitateAnswer);
  const tables = await rxjs.lastValueFrom(data.transformDataFrame(panel.transformations, frames));
  const [table] = tables;
  if (tables.length !== 1 || table.length !== ROWS.length) {
    return ["its queries don't merge into one row for each series"];
  }

  const headings = table.fields.map(field => data.getFieldDisplayName(field, table));
  const named = [
    ...Object.values(panel.transformations.at(-1).options.renameByName),
    ...panel.fieldConfig.overrides.map(one => one.matcher.options),
    ...panel.options.sortBy.map(one => one.displayName),
  ];
  return [
    ...headings.filter(name => /^(Time|Value|divco_)/.test(name)).map(name => `the column '${name}' has no title`),
    ...[...new Set(named)].filter(name => !headings.includes(name)).map(name => `it has no column '${name}'`),
  ];
}

async function main(files) {
  let count = 0;
  for (const file of files) {
    for (const panel of JSON.parse(fs.readFileSync(file)).panels.filter(one => one.type !== 'row')) {
      const ofTable = panel.type === 'table' ? await checkTable(panel) : [];
      for (const fault of [...checkUnits(panel), ...checkOptions(panel), ...ofTable]) {
        console.error(`${file}: ${panel.title}: ${fault}`);
        process.exitCode = 1;
      }

      count++;
    }
  }

  console.log(`tests/dashboards: checked ${count} panels`);
}

main(process.argv.slice(2)).then(() => process.exit());
