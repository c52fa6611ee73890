using DivCo.Api.V1;
using DivCo.Formats;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Sweeps.Settings;

/// <summary>The user's own step, written in PyTorch.</summary>
public sealed record PythonStepConfig
{
    /// <summary>The <see cref="Rules"/> of a new sweep.</summary>
    public const int LatestRules = 2;

    /// <summary>Path of the step's bundle. It has the user's code, so only a child process may open it.</summary>
    public string File
    {
        get => field ?? throw new InvalidOperationException("The step's bundle hasn't been located.");
        init;
    }

    /// <summary>The arguments of <c>main</c> or of the class, by name.</summary>
    public IReadOnlyDictionary<string, Value> Arguments { get; init; } = new Dictionary<string, Value>();

    /// <summary>The sweep whose stored inputs the step gets. Null to read all files as they are now.</summary>
    public SweepFolder? Sweep { get; init; }

    /// <summary>The number of the rules by which divco trains or refuses the loop. A stored sweep keeps its own: see <c>Bundle.rules</c> in Python.</summary>
    public int Rules { get; init; } = LatestRules;

    /// <summary>Decides which of the stored inputs the step may get.</summary>
    public Trust Trust { get; init; } = Trust.User;

    /// <summary>False if the trial trains without audits, proofs and deterministic algorithms.</summary>
    public bool IsExact { get; init; } = true;

    internal static FieldRule ArgumentRule => new FieldRule.Argument();

    [Setting(
        PythonStepFields.Path,
        "Your own training, such as train.py:main: a file, absolute or relative to the sweep file, and a function in it that returns a divco.Loop or a LightningModule. See docs/loops.md."
    )]
    [Setting(
        "arguments.NAME",
        "Argument of your function main, of your LightningModule's class, or of the constructors of your TorchSharp networks.",
        Type = typeof(Value),
        RuleFrom = nameof(ArgumentRule),
        DefaultText = "the loop's own",
        When = nameof(FieldConditions.OwnCode)
    )]
    [Setting(
        "exact",
        "Check that your loop gives the same weights with any number of workers and after any interruption. With false, it may hide state or use any kernel, and the trial is marked as inexact.",
        Type = typeof(bool),
        WhenAbsent = true,
        When = nameof(FieldConditions.OwnStep)
    )]
    internal static PythonStepConfig Parse(TrialSpec trial) =>
        new() { Arguments = trial.Arguments, IsExact = !trial.HasExact || trial.Exact };
}
