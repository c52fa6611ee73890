using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Spec;

/// <summary>Reader for experiments of Katib, the hyperparameter search of Kubeflow.</summary>
internal static class KatibExperiment
{
    public static bool Matches(YamlTree.Mapping file) =>
        file.Find("kind")?.AsText() == "Experiment"
        && file.Find("apiVersion")?.AsText().StartsWith("kubeflow.org/", StringComparison.Ordinal) == true
        && file.Find("spec") is YamlTree.Mapping;

    public static void Read(YamlTree.Mapping file, ImportedSweep sweep)
    {
        var spec = (YamlTree.Mapping)file.Find("spec")!;
        var metadata = file.Find("metadata") as YamlTree.Mapping;
        sweep.SetName((metadata?.Find("name") ?? metadata?.Find("generateName"))?.AsText() ?? "");
        var algorithm = (spec.Find("algorithm") as YamlTree.Mapping)?.Find("algorithmName")?.AsText() ?? "random";
        sweep.SetMethod(
            algorithm,
            algorithm switch
            {
                "grid" => ["grid"],
                "tpe" or "multivariate-tpe" => ["tpe", "auto"],
                "sobol" => ["quasi_random"],
                "pbt" => ["pbt"],
                "random" or "hyperband" => ["random"],
                _ => ["auto", "gp", "tpe"],
            }
        );
        if (algorithm == "hyperband")
        {
            sweep.SetEarlyStopping(
                $"algorithmName: {algorithm}",
                "asha",
                eta: FindSetting(spec.Find("algorithm"), "eta")
            );
        }

        foreach (var (key, value) in spec.Entries)
        {
            switch (key.Text)
            {
                case "objective" when value is YamlTree.Mapping objective:
                    sweep.SetMetric(
                        objective.Find("objectiveMetricName")?.AsText() ?? "",
                        objective.Find("type")?.AsText()
                    );
                    if (objective.Find("goal") is { } goal)
                    {
                        sweep.AddComment(
                            "",
                            $"goal: {ImportedFile.FormatInline(goal)}",
                            "ignored: a sweep continues until its last trial has ended"
                        );
                    }

                    break;
                case "parallelTrialCount":
                    sweep.SetLimit("limits.max_concurrent", key.Text, value);
                    break;
                case "maxTrialCount":
                    sweep.SetLimit("limits.max_trials", key.Text, value);
                    break;
                case "maxFailedTrialCount":
                    sweep.SetLimit("limits.max_failed", key.Text, value);
                    break;
                case "parameters" when value is YamlTree.Sequence parameters:
                    foreach (var parameter in parameters.Items.OfType<YamlTree.Mapping>())
                    {
                        ReadParameter(parameter, sweep);
                    }

                    break;
                case "earlyStopping":
                    var isMedian = (value as YamlTree.Mapping)?.Find("algorithmName")?.AsText() == "medianstop";
                    sweep.SetEarlyStopping(
                        $"{key.Text}: {ImportedFile.FormatInline(value)}",
                        isMedian ? "median" : null,
                        FindSetting(value, "start_step")
                    );
                    break;
                case "algorithm":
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

    /// <summary>Returns the value of an algorithm's setting. Katib stores the settings as a list of pairs, each with a name and a value.</summary>
    private static double? FindSetting(YamlTree? algorithm, string name) =>
        ((algorithm as YamlTree.Mapping)?.Find("algorithmSettings") as YamlTree.Sequence)
            ?.Items.OfType<YamlTree.Mapping>()
            .FirstOrDefault(setting => setting.Find("name")?.AsText() == name)
            ?.Number("value");

    private static void ReadParameter(YamlTree.Mapping parameter, ImportedSweep sweep)
    {
        var name = parameter.Find("name")?.AsText() ?? "";
        if (parameter.Find("feasibleSpace") is not YamlTree.Mapping space)
        {
            sweep.AddComment("parameters", $"{name}: {ImportedFile.FormatInline(parameter)}", "no feasibleSpace");
        }
        else if (space.Find("list") is YamlTree.Sequence list)
        {
            sweep.AddValues(name, space, list.Items.Select(item => Value.ForString(item.AsText())));
        }
        else if (space.Number("min") is { } min && space.Number("max") is { } max)
        {
            var distribution = space.Find("distribution")?.AsText() ?? "uniform";
            sweep.AddRange(
                name,
                space,
                min,
                max,
                distribution.StartsWith("log", StringComparison.Ordinal),
                space.Number("step") ?? (parameter.Find("parameterType")?.AsText() == "int" ? 1 : 0),
                distribution.EndsWith("ormal", StringComparison.Ordinal)
                    ? $"{distribution}: drawn uniformly between its bounds"
                    : null
            );
        }
        else
        {
            sweep.AddComment(
                "parameters",
                $"{name}: {ImportedFile.FormatInline(space)}",
                "expected a list, or min and max"
            );
        }
    }
}
