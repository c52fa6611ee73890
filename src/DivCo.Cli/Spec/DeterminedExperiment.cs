using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Spec;

/// <summary>Reader for experiment configurations of Determined.</summary>
internal static class DeterminedExperiment
{
    public static bool Matches(YamlTree.Mapping file) =>
        file.Find("searcher") is YamlTree.Mapping && file.Find("hyperparameters") is YamlTree.Mapping;

    public static void Read(YamlTree.Mapping file, ImportedSweep sweep)
    {
        // Read the search method first, because a grid search needs a list of values instead of a range.
        ReadSearch((YamlTree.Mapping)file.Find("searcher")!, sweep);
        foreach (var (key, value) in file.Entries.Where(entry => entry.Key.Text != "searcher"))
        {
            switch (key.Text)
            {
                case "name":
                    sweep.SetName(value.AsText());
                    break;
                case "hyperparameters":
                    ReadParameters((YamlTree.Mapping)value, "", sweep);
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

    private static void ReadSearch(YamlTree.Mapping searcher, ImportedSweep sweep)
    {
        var name = searcher.Find("name")?.AsText() ?? "random";
        sweep.SetMethod(name, name == "grid" ? "grid" : "random");
        if (name.Contains("asha", StringComparison.Ordinal) || name.StartsWith("adaptive", StringComparison.Ordinal))
        {
            sweep.SetEarlyStopping($"searcher: {name}", "asha", eta: searcher.Number("divisor"));
        }

        var isMaximized = searcher.Find("smaller_is_better")?.AsText().ToLowerInvariant() == "false";
        foreach (var (key, value) in searcher.Entries)
        {
            switch (key.Text)
            {
                case "name" or "smaller_is_better" or "divisor":
                    break;
                case "metric":
                    sweep.SetMetric(value.AsText(), isMaximized ? "maximize" : "minimize");
                    break;
                case "max_trials":
                    sweep.SetLimit("limits.max_trials", key.Text, value);
                    break;
                case "max_concurrent_trials":
                    sweep.SetLimit("limits.max_concurrent", key.Text, value);
                    break;
                case "max_length":
                    ReadLength(value, sweep);
                    break;
                default:
                    sweep.AddComment("", $"searcher.{key.Text}: {ImportedFile.FormatInline(value)}", "no counterpart");
                    break;
            }
        }
    }

    /// <summary>Reads the length of a trial, which Determined gives in batches, records or epochs.</summary>
    private static void ReadLength(YamlTree length, ImportedSweep sweep)
    {
        var (unit, count) = length is YamlTree.Mapping { Entries: [var (key, value)] }
            ? (key.Text, value)
            : ("batches", length);
        if (unit is "batches" or "epochs" && double.TryParse(count.AsText(), out var number))
        {
            sweep.AddValues(
                unit == "epochs" ? unit : "steps",
                length,
                [Value.ForNumber(number)],
                $"max_length: {unit}"
            );
            return;
        }

        sweep.AddComment("", $"max_length: {ImportedFile.FormatInline(length)}", "set trial.steps instead");
    }

    private static void ReadParameters(YamlTree.Mapping parameters, string group, ImportedSweep sweep)
    {
        foreach (var (key, value) in parameters.Entries)
        {
            var name = group + key.Text;
            switch (value)
            {
                case YamlTree.Mapping parameter when parameter.Find("type") is { } type:
                    ReadParameter(name, parameter, type.AsText(), sweep);
                    break;
                case YamlTree.Mapping nested:
                    ReadParameters(nested, name + ".", sweep);
                    break;
                default:
                    ReadValues(name, value, [value], sweep);
                    break;
            }
        }
    }

    private static void ReadParameter(string name, YamlTree.Mapping parameter, string type, ImportedSweep sweep)
    {
        if (parameter.Find("val") is { } only)
        {
            ReadValues(name, only, [only], sweep);
        }
        else if (parameter.Find("vals") is YamlTree.Sequence listed)
        {
            ReadValues(name, listed, listed.Items, sweep);
        }
        else if (parameter.Number("minval") is { } min && parameter.Number("maxval") is { } max)
        {
            ReadRange(name, parameter, type, min, max, sweep);
        }
        else
        {
            sweep.AddComment(
                "parameters",
                $"{name}: {ImportedFile.FormatInline(parameter)}",
                "neither values nor a range"
            );
        }
    }

    private static void ReadRange(
        string name,
        YamlTree.Mapping parameter,
        string type,
        double min,
        double max,
        ImportedSweep sweep
    )
    {
        if (type == "log")
        {
            // Determined gives the bounds of a logarithmic range as exponents.
            var scale = parameter.Number("base") ?? 10;
            var (low, high) = (Rounded(Math.Pow(scale, min)), Rounded(Math.Pow(scale, max)));
            sweep.AddRange(name, parameter, low, high, isLogarithmic: true, note: $"{scale}^{min} to {scale}^{max}");
            return;
        }

        // In a grid search, "count" is the number of evenly spaced values from min to max.
        var step = type == "int" ? 1.0 : 0;
        if (type == "double" && parameter.Number("count") is > 1 and var count)
        {
            step = (max - min) / (count - 1);
        }

        sweep.AddRange(name, parameter, min, max, step: step);
    }

    private static void ReadValues(string name, YamlTree written, IReadOnlyList<YamlTree> items, ImportedSweep sweep)
    {
        var values = items.Select(item => YamlValue.ConvertSearched(item, out _)).OfType<Value>().ToList();
        sweep.AddValues(
            name,
            written,
            values,
            values.Count == items.Count ? null : "without null and other values that can't be searched"
        );
    }

    private static double Rounded(double value) => double.Parse($"{value:G6}");
}
