using DivCo.Protocol;
using DivCo.Protocol.Rules;
using DivCo.Protocol.V1;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Spec;

/// <summary>
/// A sweep of another tool during its conversion to a sweep file. Settings without a counterpart become comments that give the reason.
/// </summary>
/// <param name="names">Names of the other tool, each with the trial field that the user chose for it.</param>
internal sealed class ImportedSweep(IReadOnlyDictionary<string, string> names)
{
    private const string Trial = "trial.",
        Early = "early_terminate";
    private const int FewReports = 100;

    private readonly List<ImportedField> _imported = [];
    private readonly List<(string Group, string Line)> _left = [];
    private readonly Dictionary<string, string> _notes = [];
    private readonly SweepSpec _spec = new() { Name = "imported", Limits = new Limits() };

    /// <summary>Lines that could not be converted, each with the reason.</summary>
    public IReadOnlyList<string> UnconvertedLines => [.. _left.Select(left => left.Line)];

    private bool IsGrid => _spec.Method == SweepSpecRules.GridMethod;

    /// <summary>Sets the name of the sweep. Leaves out characters that aren't allowed in our names.</summary>
    public void SetName(string name) => _spec.Name = SweepId.NameFrom(name) ?? _spec.Name;

    /// <param name="preferred">Our equivalent methods, the best first. If this release has none of them, the sweep uses random search.</param>
    public void SetMethod(string theirs, params string[] preferred)
    {
        var known = ((FieldRule.Names)SweepFields.All.First(field => field.Path == "method").Rule).Members;
        _spec.Method = Array.Find(preferred, known.Contains) ?? SweepSpecRules.RandomMethod;
        if (_spec.Method != theirs)
        {
            _notes["method"] = theirs;
        }
    }

    public void SetMetric(string theirs, string? goal)
    {
        if (ForeignNames.FindMetric(theirs) is not { } ours)
        {
            AddComment(
                "",
                $"metric: {theirs}",
                "not a metric of DivCo: trials are compared by energy distance (see divco explain metric.name)"
            );
            return;
        }

        _spec.Metric = new Metric { Name = ours };
        if (theirs != ours)
        {
            _notes["metric.name"] = theirs;
        }

        if (goal is SweepSpecRules.Minimize or SweepSpecRules.Maximize)
        {
            _spec.Metric.Goal = goal;
        }
    }

    /// <param name="limit">Path of the limit, relative to spec.</param>
    public void SetLimit(string limit, string key, YamlTree value)
    {
        if (
            value is YamlTree.Scalar scalar
            && int.TryParse(scalar.Text, out var count)
            && SweepFields.All.First(field => field.Path == limit).Rule.Allows(Value.ForNumber(count))
        )
        {
            Limits.Descriptor.FindFieldByName(limit.Split('.')[^1]).Accessor.SetValue(_spec.Limits, count);
            return;
        }

        AddComment("", $"{key}: {ImportedFile.FormatInline(value)}", $"not a valid {limit}: the default is used");
    }

    /// <param name="type">Name of our equivalent rule. Null if we have no such rule.</param>
    /// <param name="first">Number of reports before the first decision about a trial. Null if not given.</param>
    /// <param name="eta">One in this many trials continues after each decision. Null if not given.</param>
    public void SetEarlyStopping(string line, string? type, double? first = null, double? eta = null)
    {
        if (type is null)
        {
            AddComment("", line, "no counterpart: early_terminate supports asha and median");
            return;
        }

        _spec.EarlyTerminate = new EarlyTerminate { Type = type };
        if (eta is >= 2 and <= 10 && type == "asha")
        {
            _spec.EarlyTerminate.Eta = (int)eta;
        }

        // Other tools count reports, not steps. A large number probably means one report per step, so use it as a number of steps. A small number
        // probably means one report per epoch (pass over the data), so ignore it.
        if (first is >= FewReports and <= 10_000_000)
        {
            _spec.EarlyTerminate.MinSteps = (int)first;
        }

        _notes[Early] =
            Violation.Shorten(line)
            + (
                first is < FewReports
                    ? $"; the original rule first decides after {first} reports, this one after a ninth of the steps"
                    : ""
            );
    }

    /// <summary>Writes a line of the other tool's file as a comment into the sweep file.</summary>
    /// <param name="group">Group of the sweep file in which the comment is written: parameters, or empty for none.</param>
    public void AddComment(string group, string line, string why) =>
        _left.Add((group, $"{Violation.Shorten(line)}  # {why}"));

    /// <summary>Adds a parameter with the values to try. A single value becomes a fixed setting.</summary>
    public void AddValues(string name, YamlTree written, IEnumerable<Value> values, string? note = null)
    {
        if (Locate(name, written) is not { } path)
        {
            return;
        }

        var (field, rule) = (ParameterPath.Find(path)!, TrialFields.Get(path).Rule);
        var typed = values.Select(value => ForeignNames.ConvertValue(field, value)).ToList();
        var allowed = typed
            .Where(value => ParameterPath.Convert(field, value) is not null && rule.Allows(value))
            .Distinct()
            .ToList();
        if (allowed.Count == 0)
        {
            AddComment("parameters", $"{name}: {ImportedFile.FormatInline(written)}", $"{path} must be {rule.Allowed}");
            return;
        }

        var refused = typed.Except(allowed).Select(Show).ToList();
        note = Join(note, refused.Count > 0 ? $"without {string.Join(", ", refused)}: must be {rule.Allowed}" : null);
        ImportField(name, written, path, new ParameterSpec { Values = { allowed } }, note);
    }

    /// <param name="step">Distance between the values to try. 0 if the range is continuous.</param>
    public void AddRange(
        string name,
        YamlTree written,
        double min,
        double max,
        bool isLogarithmic = false,
        double step = 0,
        string? note = null
    )
    {
        if (Locate(name, written) is not { } path)
        {
            return;
        }

        var (field, rule) = (ParameterPath.Find(path)!, TrialFields.Get(path).Rule);
        var isWhole = field.FieldType != FieldType.Double;
        if (rule is not FieldRule.Range range)
        {
            var members = rule is FieldRule.Numbers numbers
                ? numbers.Members.Where(member => member >= min && member <= max)
                : [];
            AddValues(name, written, members.Select(Value.ForNumber), note);
            return;
        }

        if (range.AboveMin && min <= range.Min && max > range.Min)
        {
            (min, note) = (
                max / 1000,
                Join(note, $"{range.Min} is not allowed, so the range begins at a thousandth of its maximum")
            );
        }

        var hasSteps = step > 0 && !(isWhole && step == 1); // whole numbers have steps of 1 anyway
        if (IsGrid || hasSteps)
        {
            if (ListValues(min, max, step, isWhole, isLogarithmic) is { } values)
            {
                AddValues(name, written, values.Select(Value.ForNumber), note);
                return;
            }

            note = Join(note, $"not in steps of {step}");
        }

        var parameter = isWhole
            ? new ParameterSpec
            {
                Distribution = "int_uniform",
                Min = Math.Ceiling(min),
                Max = Math.Floor(max),
            }
            : new ParameterSpec
            {
                Distribution = isLogarithmic ? "log_uniform" : "uniform",
                Min = min,
                Max = max,
            };
        ImportField(
            name,
            written,
            path,
            parameter,
            Join(note, isWhole && isLogarithmic ? "drawn uniformly, not logarithmically" : null)
        );
    }

    /// <summary>Returns the values of a range that a grid search tries. Null if there would be more than 100 values.</summary>
    /// <param name="step">Distance between the values. 0 to choose a few values that cover the range.</param>
    private static IEnumerable<double>? ListValues(
        double min,
        double max,
        double step,
        bool isWhole,
        bool isLogarithmic
    )
    {
        const int Most = 100,
            Few = 5;
        double count = Few;
        if (step > 0)
        {
            count = Math.Floor(((max - min) / step) + 1e-9) + 1;
        }
        else if (isWhole && max - min < 10)
        {
            count = max - min + 1;
        }

        return count is >= 1 and <= Most
            ? Enumerable
                .Range(0, (int)count)
                .Select(ValueAt)
                .Select(value => isWhole ? Math.Round(value) : double.Parse($"{value:G6}"))
            : null;

        double ValueAt(int i)
        {
            if (step > 0)
            {
                return min + (i * step);
            }

            return isLogarithmic && min > 0
                ? min * Math.Pow(max / min, i / (count - 1))
                : min + ((max - min) * i / Math.Max(1, count - 1));
        }
    }

    /// <summary>Returns the text of the sweep file. Settings that our rules reject become comments, so that the file is valid.</summary>
    /// <param name="from">Name of the tool and its file, for the first line.</param>
    /// <param name="hasGpus">True if this machine trains on GPUs.</param>
    public string Write(string from, bool hasGpus)
    {
        var spec = Compose();
        while (SweepSpecRules.Check(spec).Any(refusal => ResetLimit(refusal) || ResetEarlyStopping(refusal)))
        {
            spec = Compose();
        }

        while (FindRefused(spec) is ({ } refused, { } reason))
        {
            _imported.Remove(refused);
            AddComment("parameters", $"{refused.Name}: {refused.Written}", reason);
            spec = Compose();
        }

        WriteShards(spec, hasGpus);
        return ImportedFile.Write(from, spec, _notes, _left);
    }

    /// <summary>
    /// Writes the number of shards into the sweep file, because that number affects the weights, and the speed on this machine.
    /// </summary>
    private void WriteShards(SweepSpec spec, bool hasGpus)
    {
        if (_imported.Exists(one => one.Path == "shards.data"))
        {
            return;
        }

        var complete = SweepDefaults.Apply(spec);
        spec.Trial.Shards ??= new ShardsSpec();
        spec.Trial.Shards.Data = SpeedAdvice.ShardsFor(complete, hasGpus) ?? complete.Trial.Shards.Data;
        _notes["trial.shards.data"] = "one trial can use up to this many workers";
    }

    /// <summary>Returns the first parameter that our rules reject, and the reason. Null if our rules accept all parameters.</summary>
    private (ImportedField Parameter, string Reason)? FindRefused(SweepSpec spec)
    {
        foreach (var violation in SweepSpecRules.Check(spec))
        {
            if (_imported.Find(one => IsOf(violation.Field, one.Path)) is { } refused)
            {
                return (refused, violation.Description);
            }
        }

        return null;
    }

    /// <summary>If our rules rejected a limit, resets it to its default. Returns false if the violation is about something else.</summary>
    private bool ResetLimit(Violation refusal)
    {
        if (refusal.Field.Split('.') is not ["limits", var limit])
        {
            return false;
        }

        var field = Limits.Descriptor.FindFieldByName(limit).Accessor;
        if (!field.HasValue(_spec.Limits))
        {
            return false;
        }

        AddComment("", $"{refusal.Field}: {field.GetValue(_spec.Limits)}", refusal.Description);
        field.Clear(_spec.Limits);
        return true;
    }

    /// <summary>
    /// If our rules rejected the early stopping, removes its min_steps. If it has no min_steps, removes the whole early stopping. Returns
    /// false if the violation is about something else.
    /// </summary>
    private bool ResetEarlyStopping(Violation refusal)
    {
        if (_spec.EarlyTerminate is not { } rule || !refusal.Field.StartsWith(Early, StringComparison.Ordinal))
        {
            return false;
        }

        if (rule.HasMinSteps)
        {
            rule.ClearMinSteps();
            return true;
        }

        _spec.EarlyTerminate = null;
        _notes.Remove(Early, out var line);
        AddComment("", line!, refusal.Description);
        return true;
    }

    private static bool IsOf(string field, string path) =>
        field == Trial + path
        || field == $"parameters.{path}"
        || field.StartsWith($"parameters.{path}.", StringComparison.Ordinal);

    private SweepSpec Compose()
    {
        var spec = _spec.Clone();
        spec.Limits = spec.Limits.Equals(new Limits()) ? null : spec.Limits;
        var isFixed = _imported.ToLookup(one => one.Parameter.Values.Count == 1);
        spec.Trial = ParameterPath.With(
            new TrialSpec(),
            isFixed[true].Select(one => KeyValuePair.Create(one.Path, one.Parameter.Values[0]))
        );
        if (MetricNames.IsEvaluated(spec.Metric?.Name ?? ""))
        {
            spec.Trial.Evaluation = new EvaluationSpec();
        }

        foreach (var one in isFixed[false])
        {
            spec.Parameters[one.Path] = one.Parameter;
        }

        foreach (var one in _imported.Where(one => ForeignNames.IsEpochs(one.Name)))
        {
            var (place, size) = EpochsAsSteps.Apply(spec, one.Path, one.Parameter);
            _notes[place] = $"{one.Name}: {one.Written}, {size}";
        }

        if (IsGrid && spec.Parameters.Count == 0)
        {
            spec.Method = SweepSpecRules.RandomMethod;
        }

        return spec;
    }

    /// <summary>Finds our field for a name of the other tool. If we have no such field, keeps the line as a comment and returns null.</summary>
    private string? Locate(string name, YamlTree written)
    {
        var path = FindPath(name);
        if (path is null || _imported.Exists(one => one.Path == path))
        {
            AddComment(
                "parameters",
                $"{name}: {ImportedFile.FormatInline(written)}",
                path is null ? "not a field of a DivCo trial" : $"{path} already has another value"
            );
            return null;
        }

        return path;
    }

    /// <summary>Returns the path of the trial field that a name of the other tool means. Null if no trial field matches.</summary>
    private string? FindPath(string name)
    {
        if (names.TryGetValue(name, out var given))
        {
            return given;
        }

        var plain = ForeignNames.Normalize(name);
        if (ParameterPath.Find(plain) is not null)
        {
            return plain;
        }

        var meant = SweepFields.FindByOtherName(plain) ?? SweepFields.FindByOtherName(plain.Split('.')[^1]);
        return meant is not null && meant.Path.StartsWith(Trial, StringComparison.Ordinal)
            ? meant.Path[Trial.Length..]
            : null;
    }

    private void ImportField(string name, YamlTree written, string path, ParameterSpec parameter, string? note)
    {
        _imported.Add(new(name, ImportedFile.FormatInline(written), path, parameter));
        if (
            Join(
                $".{path}".EndsWith($".{ForeignNames.Normalize(name)}", StringComparison.Ordinal) ? null : name,
                note
            ) is
            { } remark
        )
        {
            _notes[(parameter.Values.Count == 1 ? Trial : "parameters.") + path] = remark;
        }
    }

    private static string Show(Value value) =>
        value.KindCase switch
        {
            Value.KindOneofCase.StringValue => value.StringValue,
            Value.KindOneofCase.NumberValue => $"{value.NumberValue}",
            _ => $"{value.BoolValue}".ToLowerInvariant(),
        };

    private static string? Join(string? first, string? second) =>
        first is null ? second
        : second is null ? first
        : $"{first}; {second}";

    /// <param name="Name">Name of the field in the other tool.</param>
    /// <param name="Written">The original value.</param>
    private sealed record ImportedField(string Name, string Written, string Path, ParameterSpec Parameter);
}
