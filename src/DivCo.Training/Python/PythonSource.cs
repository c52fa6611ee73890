using DivCo.Protocol;
using DivCo.Training.Checkpoints;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Loop;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The checkpoint from which a trial with a Python step starts.</summary>
internal sealed class PythonSource(string folder, string origin, TrainingConfig config, Dataset? dataset)
    : SourceCheckpoint(folder, origin, config, dataset)
{
    private protected override string MisfitAdvice => "keep their names and sizes";

    /// <summary>True if the number of classes changes. Only then does a user's tensor show which of its axes belongs to them.</summary>
    private bool HasOtherClassCount => Classes.Count != OldClasses.Count;

    /// <summary>Copies the checkpoint's values into a state that has its initial values. Returns a message that says which tensors it took.</summary>
    public string CopyTo(PythonState state)
    {
        PythonCheckpoint.RequireTrust(Manifest, Config);
        using var files = StateFiles.Read(Folder, Manifest, state.Copies);
        var tensors = state.ListTensors(files);
        var history = Continue(tensors, state.Python.Settings.GetOptimizer);
        var taken = new TakenTensors(
            tensors.Where(IsTaken).ToDictionary(tensor => tensor.Name, FindClassRows),
            [.. tensors.Where(IsNew).Select(tensor => tensor.Name)],
            IsFork: OldTimeline.Steps == Config.Steps
        );
        var result = state.StartFrom(files, Manifest.Step, taken, history);
        var schedules = ListSchedules(history.Timeline).Except(state.Definition.OwnOptimizers).Concat(result.Restarted);
        var started =
            from update in state.Definition.Updates
            where update.Start > 0 && update.Start < Manifest.Step
            where update.Networks.Any(network => !OldTimeline.Schedules.ContainsKey(network))
            select $"; the update {update.Name} runs at once, because its start={update.Start} includes the steps of the source";
        var newState =
            result.NewState.Count == 0
                ? ""
                : $"; the state in {CountText.List(result.NewState)} starts anew, because the source has none that fits";
        return Describe(tensors, schedules, result.Kept, result.Replaced) + string.Concat(started) + newState;
    }

    private protected override IEnumerable<int> ListClassAxes(TensorShape tensor) =>
        HasOtherClassCount ? Enumerable.Range(0, tensor.Shape.Length) : [];

    private protected override IEnumerable<string> ListDisplacingClasses() =>
        HasOtherClassCount ? [] : Classes.Where((name, index) => name != OldClasses[index]);
}
