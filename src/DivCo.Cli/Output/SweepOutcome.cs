using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Output;

/// <summary>The last lines of a command that has followed a sweep: what went wrong, the verdict, the best settings and the next command.</summary>
internal static class SweepOutcome
{
    private const int MostProblems = 5;

    public static void Write(Terminal terminal, Sweep sweep, NextCommands commands)
    {
        if (!terminal.Json || terminal.MessageFormat == OutputFormat.Json)
        {
            // A caller that reads JSON reports a failed sweep itself, as Python does with an exception.
            var hasEnd = !terminal.Json || sweep.Status.State != State.Failed;
            ListMessages(sweep, commands, hasEnd).ForEach(message => terminal.WriteInfo(message.Text, message.Kind));
        }

        if (terminal.Json)
        {
            terminal.WriteJson(sweep);
        }
    }

    /// <summary>Returns true if a failed trial's own line has its traceback. A single trial ends its sweep, so there the outcome has it.</summary>
    public static bool ShowsFailuresAtOnce(SweepSpec? spec) => spec?.Limits is not null && TrialCount.Maximum(spec) > 1;

    /// <summary>Returns the paragraphs. A caller that hides the progress still shows the notices.</summary>
    private static List<Message> ListMessages(Sweep sweep, NextCommands commands, bool hasEnd)
    {
        List<Message> messages = [];
        var hasFailures = sweep.Status.Trials.Any(trial => trial.State == State.Failed);
        Add(
            hasFailures ? MessageKind.Notice : MessageKind.Progress,
            hasEnd ? ["", DescribeEnd(sweep), .. ListProblems(sweep)] : []
        );
        Add(MessageKind.Notice, SweepTables.ListDoubts(sweep));
        Add(MessageKind.Progress, BestSettings.List(sweep));
        Add(MessageKind.Progress, ["", .. ListNextSteps(sweep, commands)]);
        return messages;

        void Add(MessageKind kind, List<string> lines)
        {
            if (lines.Count > 0)
            {
                messages.Add(new(kind, string.Join('\n', lines)));
            }
        }
    }

    private static string DescribeEnd(Sweep sweep)
    {
        var trials = sweep.Status.Trials;
        return sweep.Status.State == State.Succeeded && trials.All(trial => trial.State == State.Succeeded)
            ? $"Finished {CountText.Format(trials.Count, "trial")} of {sweep.Id}."
            : Display.FormatShownState(sweep);
    }

    /// <summary>Lists failures and warnings, those of the best trials first. Trials with the same one share a line.</summary>
    private static IEnumerable<string> ListProblems(Sweep sweep)
    {
        var problems = (
            from trial in sweep.Status.Trials.OrderBy(trial => trial.Id != sweep.Status.Best)
            from problem in ListProblems(trial, sweep.Spec)
            group trial.Id by problem
        ).ToList();
        foreach (var trials in problems.Take(MostProblems))
        {
            yield return $"warning: {CountText.List([.. trials], most: 3)}: {trials.Key}";
        }

        if (problems.Count > MostProblems)
        {
            var others = problems.Skip(MostProblems).SelectMany(trials => trials).Distinct().ToList();
            yield return $"warning: there are more failures or warnings, of {CountText.List(others, most: 3)}";
        }
    }

    private static IEnumerable<string> ListProblems(Trial trial, SweepSpec? spec)
    {
        if (trial.State != State.Failed)
        {
            return trial.UnusualReasons.Append(trial.Warning).Where(problem => problem != "");
        }

        // The reason of a failed trial includes the unusual ones.
        return [$"failed: {(ShowsFailuresAtOnce(spec) ? States.Headline(trial.Reason) : trial.Reason)}"];
    }

    private static IEnumerable<string> ListNextSteps(Sweep sweep, NextCommands commands)
    {
        var best = sweep.Status.Trials.FirstOrDefault(trial => trial.Id == sweep.Status.Best);
        if (best is not null && File.Exists(best.Sample))
        {
            yield return $"Samples:  {Display.FormatPicture(best)}";
        }

        yield return $"Curves:   {commands.Format("board")}";
        yield return $"Details:  {commands.Format($"get {sweep.Id}")}";
        if (sweep.Status.Trials.FirstOrDefault(HasHadFailure) is { } troubled)
        {
            yield return $"Errors:   {commands.Format($"logs {troubled.Id}")}";
        }

        if (SeedMeans.CanConfirm(sweep))
        {
            yield return $"Test it:  {commands.Confirm(sweep)}";
        }

        if (best is not null && FinalSweep.SuggestSteps(sweep, best) is { } steps)
        {
            yield return $"Train on: {commands.TrainLonger(sweep, best, steps)}";
        }

        if (best is not null && sweep.Status.State == State.Succeeded)
        {
            yield return $"Next:     {commands.Use(sweep)}";
        }
    }

    /// <summary>Returns true if a trial's log may have a traceback that no line has shown. A preemption is an incident too, but leaves no warning.</summary>
    private static bool HasHadFailure(Trial trial) => trial is { IncidentCount: > 0, Warning: not "" };
}
