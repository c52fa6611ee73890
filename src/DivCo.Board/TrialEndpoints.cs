using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>Handles the requests of a trial's page: the page itself, its pictures and its log.</summary>
internal static class TrialEndpoints
{
    public static Task<IResult> Page(
        HttpContext call,
        Api cluster,
        string id,
        int trial,
        [AsParameters] CurveChoice choice
    )
    {
        var curves = new CurveUpdates(cluster, choice);
        ShownTrial? shown = null;
        IReadOnlyList<Checkpoint> checkpoints = [];
        var digits = ValueDigits.Usual;
        bool? mayAct = null;
        return Live.Serve<TrialPage>(call, Read, () => curves.Next([(shown!.Sweep, shown.Trial)]));

        async Task<object> Read()
        {
            var sweep = await cluster.GetSweepAsync(id);
            var current = await cluster.GetTrialAsync($"{id}/{trial}");
            mayAct ??= await cluster.MayChange(sweep);
            var steps = shown?.Steps ?? [];
            if (current.Revision != shown?.Trial.Revision)
            {
                steps = await cluster.ListPictureSteps(current.Id);
                checkpoints = await cluster.ListCheckpointsAsync(current.Id);
                digits = ValueDigits.Count(await SweepFeed.ChooseBest(cluster, sweep));
            }

            shown = new(sweep, current, steps);
            return new
            {
                Shown = shown,
                Checkpoints = checkpoints,
                Digits = digits,
                MayAct = mayAct,
            };
        }
    }

    /// <summary>Returns the goal's value at each step that has a picture, for the slider below the cards.</summary>
    public static async Task<IResult> Values(HttpContext call, Api cluster, string id, int trial)
    {
        var goal = (await cluster.GetSweepAsync(id)).Spec.Goal[0].Name;
        var steps = (await cluster.ListPictureSteps($"{id}/{trial}")).ToHashSet();
        Dictionary<int, double> values = [];
        await foreach (var report in cluster.ReadHistory($"{id}/{trial}"))
        {
            if (steps.Contains(report.Step) && report.Metrics.TryGetValue(goal, out var value))
            {
                values[report.Step] = value;
            }
        }

        return ChartJson.Send(call, values);
    }

    public static Task<IResult> Picture(Api cluster, string id, int trial, string step) =>
        SendSample(cluster, new() { TrialId = $"{id}/{trial}" }, step, "image/png");

    public static Task<IResult> Thumbnail(Api cluster, string id, int trial, string step) =>
        SendSample(cluster, new() { TrialId = $"{id}/{trial}", Part = SamplePart.Thumbnail }, step, "image/webp");

    public static Task<IResult> Rows(Api cluster, string id, int trial, string step) =>
        SendSample(cluster, new() { TrialId = $"{id}/{trial}", Part = SamplePart.Rows }, step, "application/json");

    public static async Task Log(HttpContext call, Api cluster, string id, int trial)
    {
        using var log = cluster.Sweeps.Logs(new LogsRequest { TrialId = $"{id}/{trial}" }, cluster.Deadline);
        call.Response.ContentType = "text/plain; charset=utf-8";
        await foreach (var line in log.ResponseStream.ReadAllAsync(call.RequestAborted))
        {
            await call.Response.WriteAsync(
                $"{line.At?.ToDateTimeOffset():u} {line.Server} {line.Level}: {line.Text}\n",
                call.RequestAborted
            );
        }
    }

    /// <param name="step">Step of the picture, or <c>best</c> for the picture of the trial's value.</param>
    private static async Task<IResult> SendSample(Api cluster, DownloadSampleRequest request, string step, string type)
    {
        var samples = await cluster.ListSamples(request.TrialId);
        var wanted =
            step == "best"
                ? $"{DisplayText.FindStep((await cluster.GetTrialAsync(request.TrialId)).GetPicture())}"
                : step;
        if (samples.FirstOrDefault(sample => $"{DisplayText.FindStep(sample.Name)}" == wanted) is not { } found)
        {
            // The list of sweeps can't know which loops have pictures.
            return step == "best"
                ? Results.NoContent()
                : throw new RpcException(new(StatusCode.NotFound, $"{request.TrialId} has no picture of step {step}"));
        }

        request.Name = found.Name;
        var part = await cluster.Checkpoints.DownloadSampleAsync(request, cluster.Deadline);
        return Results.Bytes(part.Data.Memory, type);
    }
}
