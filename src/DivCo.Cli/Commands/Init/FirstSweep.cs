using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Commands;

/// <summary>Writes the sweep file of <c>divco init</c>.</summary>
internal static class FirstSweep
{
    /// <param name="path">The value of <c>dataset.path</c>.</param>
    public static string Write(string name, string path, ImageProposal proposal)
    {
        var survey = proposal.Survey;
        var size = proposal.Size;
        var task = DatasetKinds.TaskOf(survey.Kind);
        var recipe = TrainingRecipe.Choose(task, size, proposal.HasFewImages);
        var trial = new TrialSpec { Task = task, BatchSize = size.Batch };
        var shards = proposal.Workers ?? ResolvedSpec.Of(new SweepSpec { Trial = trial }).Complete.Trial.Shards.Data;
        var patterns = string.Concat(
            from setting in survey.Patterns.List()
            select $"\n      {setting.Field.Split('.')[^1]}: {YamlText.Format(setting.Value)}"
        );
        var dataset = string.Concat(
            from line in proposal.Choices.Dataset
            select $"\n      {line.Field, -30} # {line.Comment}"
        );
        var losses = string.Concat(from line in recipe.Losses select $"\n    {line.Field, -32} # {line.Comment}");
        var search = string.Concat(from line in recipe.Search select $"\n  #   {line}");
        var architecture = recipe.Architecture is null ? "" : $"architecture: {recipe.Architecture}, ";
        var model = architecture + string.Join(", ", [.. proposal.Choices.Model, $"width: {size.Width}"]);
        var optimizers = recipe.Optimizers is null ? "" : $"\n    optimizers: {{{recipe.Optimizers}}}";
        var evaluation = survey.HeldBack > 0 ? DescribeEvaluation(size, survey.HeldBack) : "";
        return $$"""
            # Written by divco init. 'divco explain' lists all fields, and 'divco explain trial.steps' explains one.
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: {{YamlText.Format(name)}}}
            spec:
              # parameters:                      # uncomment these lines to search{{search}}
              # limits: {max_trials: 5}
              # confirm: true                    # tests with new seeds whether the winner's lead is real
              trial:
                task: {{task}}
                dataset:
                  name: image-folder
                  path: {{YamlText.Format(path)}}{{patterns}}{{dataset}}
                model: {{{model}}}
                optimizer: {{{recipe.Optimizer}}}{{optimizers}}
                batch_size: {{size.Batch}}
                shards: {data: {{shards}}}               # devices for one trial; write 1 if a search has a trial for each device{{losses}}
                steps: {{size.Steps, -25}} # more steps give better images
                checkpoint: {every: {{size.CheckpointEvery}}}{{evaluation}}

            """;
    }

    /// <summary>Returns the line that evaluates the last checkpoint, with about one image for every ten conditions of the training.</summary>
    private static string DescribeEvaluation(TrainingSize size, int heldBack)
    {
        var samples = Math.Clamp((long)size.Steps * size.Batch / 1000 * 100, EvaluationRequest.MinSamples, 1000);
        return $"\n    evaluation: {{every: {size.Steps}, samples: {samples}}}   # compares generated images with {CountText.Format(heldBack, "validation image")}";
    }
}
