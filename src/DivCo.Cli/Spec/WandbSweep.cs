using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Spec;

/// <summary>Reader for sweep configurations of W&amp;B.</summary>
internal static class WandbSweep
{
    public static bool Matches(YamlTree.Mapping file) =>
        file.Find("parameters") is YamlTree.Mapping
        && file.Find("method") is not null
        && file.Find("apiVersion") is null;

    public static void Read(YamlTree.Mapping file, ImportedSweep sweep)
    {
        // Read the method first, because it decides how ranges are written.
        var method = file.Find("method")!.AsText();
        sweep.SetMethod(method, method == "bayes" ? ["auto", "gp", "tpe"] : [method]);
        foreach (var (key, value) in file.Entries.Where(entry => entry.Key.Text != "method"))
        {
            switch (key.Text)
            {
                case "name":
                    sweep.SetName(value.AsText());
                    break;
                case "metric" when value is YamlTree.Mapping metric:
                    sweep.SetMetric(metric.Find("name")?.AsText() ?? "", metric.Find("goal")?.AsText());
                    break;
                case "parameters":
                    ReadParameters((YamlTree.Mapping)value, "", sweep);
                    break;
                case "run_cap":
                    sweep.SetLimit("limits.max_trials", key.Text, value);
                    break;
                case "early_terminate":
                    ReadEarlyStopping(
                        $"{key.Text}: {ImportedFile.FormatInline(value)}",
                        value as YamlTree.Mapping,
                        sweep
                    );
                    break;
                default:
                    sweep.AddComment(
                        "",
                        $"{key.Text}: {ImportedFile.FormatInline(value)}",
                        "not needed: DivCo has its own training code"
                    );
                    break;
            }
        }
    }

    /// <summary>
    /// Converts W&amp;B's early stopping (Hyperband), which first decides about a trial after <c>min_iter</c> reports. If <c>min_iter</c> is
    /// missing, W&amp;B computes it from the last report (<c>max_iter</c>) and the number of brackets (<c>s</c>).
    /// </summary>
    private static void ReadEarlyStopping(string line, YamlTree.Mapping? rule, ImportedSweep sweep)
    {
        var eta = rule?.Number("eta") ?? 3;
        var first = rule?.Number("min_iter")
            ?? (rule?.Number("max_iter") is { } last ? last / Math.Pow(eta, rule.Number("s") ?? 1) : null);
        sweep.SetEarlyStopping(line, rule?.Find("type")?.AsText() == "hyperband" ? "asha" : null, first, eta);
    }

    private static void ReadParameters(YamlTree.Mapping parameters, string group, ImportedSweep sweep)
    {
        foreach (var (key, value) in parameters.Entries)
        {
            var name = group + key.Text;
            if (value is not YamlTree.Mapping parameter)
            {
                sweep.AddComment(
                    "parameters",
                    $"{name}: {ImportedFile.FormatInline(value)}",
                    "neither values nor a distribution"
                );
            }
            else if (parameter.Find("parameters") is YamlTree.Mapping nested)
            {
                ReadParameters(nested, name + ".", sweep);
            }
            else
            {
                ReadParameter(name, parameter, sweep);
            }
        }
    }

    private static void ReadParameter(string name, YamlTree.Mapping parameter, ImportedSweep sweep)
    {
        if (parameter.Find("value") is { } only)
        {
            sweep.AddValues(name, only, Drawn([only]));
            return;
        }

        if (parameter.Find("values") is YamlTree.Sequence listed)
        {
            var values = Drawn(listed.Items).ToList();
            string?[] remarks =
            [
                parameter.Find("probabilities") is null ? null : "all equally likely",
                values.Count == listed.Items.Count ? null : $"without {Undrawn(listed)}: not a valid value",
            ];
            sweep.AddValues(
                name,
                listed,
                values,
                remarks.Any(remark => remark is not null) ? string.Join("; ", remarks.OfType<string>()) : null
            );
            return;
        }

        var (min, max) = (parameter.Number("min"), parameter.Number("max"));
        var isWhole =
            min is { } low
            && max is { } high
            && parameter.Find("min")!.AsText().All(IsOfInteger)
            && parameter.Find("max")!.AsText().All(IsOfInteger)
            && low == Math.Floor(low)
            && high == Math.Floor(high);
        var distribution = parameter.Find("distribution")?.AsText() ?? (isWhole ? "int_uniform" : "uniform");
        var (mean, deviation) = (parameter.Number("mu") ?? 0, parameter.Number("sigma") ?? 1);
        var step =
            distribution.StartsWith("q_", StringComparison.Ordinal) ? parameter.Number("q") ?? 1
            : distribution == "int_uniform" ? 1
            : 0;
        switch (distribution.Replace("q_", "").Replace("inv_", ""))
        {
            case "uniform" or "int_uniform" when min is not null && max is not null:
                sweep.AddRange(name, parameter, min.Value, max.Value, step: step);
                break;
            case "log_uniform_values" when min is not null && max is not null:
                sweep.AddRange(name, parameter, min.Value, max.Value, isLogarithmic: true);
                break;
            case "log_uniform" when min is not null && max is not null:
                // W&B gives the bounds as exponents: e^min and e^max.
                sweep.AddRange(
                    name,
                    parameter,
                    Rounded(Math.Exp(min.Value)),
                    Rounded(Math.Exp(max.Value)),
                    isLogarithmic: true,
                    note: $"e^{min} to e^{max}"
                );
                break;
            case "normal":
                sweep.AddComment(
                    "parameters",
                    $"{name}: {ImportedFile.FormatInline(parameter)}",
                    $"no counterpart; this range covers 95 % of its values: {{distribution: uniform, min: {mean - (2 * deviation)}, max: {mean + (2 * deviation)}}}"
                );
                break;
            case "log_normal":
                sweep.AddComment(
                    "parameters",
                    $"{name}: {ImportedFile.FormatInline(parameter)}",
                    $"no counterpart; this range covers 95 % of its values: {{distribution: log_uniform, min: {Rounded(Math.Exp(mean - (2 * deviation)))}, max: {Rounded(Math.Exp(mean + (2 * deviation)))}}}"
                );
                break;
            default:
                sweep.AddComment(
                    "parameters",
                    $"{name}: {ImportedFile.FormatInline(parameter)}",
                    "no counterpart: give values: [...], or distribution, min and max"
                );
                break;
        }
    }

    private static bool IsOfInteger(char character) => char.IsAsciiDigit(character) || character is '-' or '+';

    private static double Rounded(double value) => double.Parse($"{value:G6}");

    private static string Undrawn(YamlTree.Sequence listed) =>
        string.Join(
            ", ",
            listed.Items.Where(item => YamlValue.ConvertSearched(item, out _) is null).Select(ImportedFile.FormatInline)
        );

    private static IEnumerable<Value> Drawn(IEnumerable<YamlTree> items) =>
        items.Select(item => YamlValue.ConvertSearched(item, out _)).OfType<Value>();
}
