// Searches the weight, the temperature and the radius of DivCo's loss on a cluster, and downloads the best generator.
using DivCo.Api.V1;
using DivCo.Client;

var spec = new SweepSpec
{
    Name = "search",
    Parameters =
    {
        ["lambda_contra"] = Between(0.3, 3),
        ["tau"] = Between(0.1, 1),
        ["radius"] = Between(0.1, 2),
    },
    Limits = new() { MaxTrials = 4 },
    Trial = new()
    {
        DiversityLoss = "divco",
        Dataset = new() { Name = "modes" },
        Model = new() { Width = 4 },
        BatchSize = 16,
        Negatives = 2,
        Steps = args is [var steps] ? int.Parse(steps) : 200,
    },
};

using var cluster = ClusterClient.FromEnvironment();
await cluster.SubmitAsync("search", spec);
var sweep = await cluster.FollowAsync("search").LastAsync(); // or await foreach, for every change
if (sweep.Status.State != State.Succeeded)
{
    Console.Error.WriteLine(sweep.Status.Reason);
    return 1;
}

var best = await cluster.GetTrialAsync(sweep.Status.Best);
var download = await cluster.DownloadAsync(best.Id, to: "best");
Console.WriteLine(
    $"{best.Parameters} gave {sweep.Spec.Goal[0].Name} {best.Value:G3} at step {download.Step}: {download.Path}"
);
return 0;

static ParameterSpec Between(double min, double max) =>
    new()
    {
        Distribution = "log_uniform",
        Min = min,
        Max = max,
    };
