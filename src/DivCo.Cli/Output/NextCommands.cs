using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Output;

/// <summary>Commands that a user can copy. They find the sweep where the running command has found it.</summary>
/// <param name="place">The options that name a results folder or a server, with a space in front. Empty if the defaults do.</param>
internal sealed class NextCommands(string place = "")
{
    /// <summary>The folder in which <c>divco run</c> would train with these options. Null if they name a server.</summary>
    public string? Results { get; init; }

    /// <summary>Further options, with a space in front, by the names of the commands that need them.</summary>
    private Dictionary<string, string> Options { get; init; } = [];

    public static NextCommands ForServer(Uri server) => new($" --server {ShellText.Quote($"{server}")}");

    /// <param name="words">The command and its arguments, such as "get photos".</param>
    public string Format(string words) =>
        $"{Display.Program} {words}{place}{Options.GetValueOrDefault(words.Split(' ')[0])}";

    /// <summary>Returns these commands, of which the named ones get one more option.</summary>
    public NextCommands WithOption(string option, IEnumerable<string> commands) =>
        new(place) { Results = Results, Options = commands.ToDictionary(command => command, _ => $" {option}") };

    public string Confirm(Sweep sweep) => Format($"extend {sweep.Id} --confirm");

    /// <summary>Returns the command that starts the <see cref="FinalSweep"/> of a trial.</summary>
    public string TrainLonger(Sweep sweep, Trial trial, int steps)
    {
        var isHere = Results is not null && Directory.Exists(new ResultsLayout(Results).GetSweep(sweep.Id).Root);

        // A folder of images with that name would come first.
        var address = Path.Exists(trial.Id) ? CheckpointAddress.CompleteStart(trial.Id) : trial.Id;
        return Format($"{(isHere ? "run" : "submit")} {address} --set steps={steps}");
    }

    /// <summary>Returns the command that puts a sweep's best model to use.</summary>
    public string Use(Sweep sweep) => sweep.IsOnThisMachine() ? UseAt(sweep.Id, sweep) : Format($"download {sweep.Id}");

    /// <summary>Like <see cref="Use"/>, for a sweep whose files are on this machine.</summary>
    /// <param name="address">Its id, or the path of its folder.</param>
    public string UseAt(string address, Sweep sweep) =>
        Format(TrainingWay.Of(sweep.Spec).AdviseUse(address, sweep.Spec?.Trial));
}
