using System.Net.ServerSentEvents;
using DivCo.Api.V1;
using DivCo.Board.Pages;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Board;

/// <summary>Handles the requests of a trial's page: the page itself, its updates, pictures and log.</summary>
internal static class TrialEndpoints
{
    public static async Task<IResult> Page(HttpContext call, Api cluster, string id, int trial)
    {
        var sweep = await cluster.GetSweepAsync(id);
        return await Html.Page<TrialPage>(
            call,
            new
            {
                Sweep = sweep,
                Trial = await cluster.GetTrialAsync($"{id}/{trial}"),
                Steps = await Steps(cluster, $"{id}/{trial}"),
                Checkpoints = await cluster.ListCheckpointsAsync($"{id}/{trial}"),
                Digits = ValueDigits.Count(await SweepEndpoints.ChooseCards(cluster, sweep)),
                Routes.Now,
                MayAct = await cluster.MayChange(sweep),
            }
        );
    }

    /// <summary>Streams the parts of a trial's page that have changed.</summary>
    public static IResult Updates(
        HttpContext call,
        Api cluster,
        string id,
        int trial,
        [AsParameters] CurveChoice choice
    )
    {
        var curves = new CurveUpdates(cluster, choice);
        var digits = ValueDigits.Usual;
        var name = $"{id}/{trial}";
        var revision = ulong.MaxValue;
        bool? mayAct = null;
        Sweep? sweep = null;
        List<SseItem<string>> parts = [];
        return Live.Stream(call, async () =>
        {
            sweep ??= await cluster.GetSweepAsync(id);
            mayAct ??= await cluster.MayChange(sweep);
            var now = await cluster.GetTrialAsync(name);
            if (now.Revision != revision)
            {
                digits = ValueDigits.Count(await SweepEndpoints.ChooseCards(cluster, sweep));
            }

            var facts = await Live.RenderPart<TrialFacts>(
                call,
                "facts",
                new
                {
                    Sweep = sweep,
                    Trial = now,
                    Digits = digits,
                    Routes.Now,
                    MayAct = mayAct,
                }
            );
            if (now.Revision == revision)
            {
                return [facts, .. parts, .. await curves.Next(sweep, [])];
            }

            parts =
            [
                await Live.RenderPart<TrialEvents>(call, "events", new { Trial = now }),
                await Live.RenderPart<TrialSkips>(call, "skips", new { Trial = now }),
                await Live.RenderPart<TrialCheckpoints>(
                    call,
                    "checkpoints",
                    new
                    {
                        Sweep = sweep,
                        Digits = digits,
                        Checkpoints = await cluster.ListCheckpointsAsync(name),
                    }
                ),
                Live.Data("samples", await Steps(cluster, name)),
                Live.Data("marks", ListMarks(now)),
            ];
            revision = now.Revision;
            return [facts, .. parts, .. await curves.Next(sweep, [now])];
        });
    }

    public static async Task<IResult> PictureSteps(HttpContext call, Api cluster, string id, int trial) =>
        CompressedJson.Send(call, await Steps(cluster, $"{id}/{trial}"));

    public static Task<IResult> Picture(HttpContext call, Api cluster, string id, int trial, string step) =>
        SendSample(call, cluster, new() { TrialId = $"{id}/{trial}" }, step, "image/png");

    public static Task<IResult> Thumbnail(HttpContext call, Api cluster, string id, int trial, string step) =>
        SendSample(call, cluster, new() { TrialId = $"{id}/{trial}", Part = SamplePart.Thumbnail }, step, "image/webp");

    public static Task<IResult> Rows(HttpContext call, Api cluster, string id, int trial, string step) =>
        SendSample(
            call,
            cluster,
            new() { TrialId = $"{id}/{trial}", Part = SamplePart.Rows },
            step,
            "application/json"
        );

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

    /// <summary>Returns the steps that have a picture.</summary>
    public static async Task<IReadOnlyList<int>> Steps(Api cluster, string trial) =>
        [.. (await cluster.ListSamples(trial)).Select(StepOf)];

    /// <param name="step">Step of the picture, or <c>last</c>. If this step has no picture, sends the previous picture.</param>
    private static async Task<IResult> SendSample(
        HttpContext call,
        Api cluster,
        DownloadSampleRequest request,
        string step,
        string type
    )
    {
        var samples = await cluster.ListSamples(request.TrialId);
        if (samples.Count == 0)
        {
            return Results.NoContent(); // The list of sweeps can't know which loops have pictures.
        }

        if (int.TryParse(step, out var wanted))
        {
            request.Name = (samples.LastOrDefault(one => StepOf(one) <= wanted) ?? samples[0]).Name;
        }

        var part = await cluster.Checkpoints.DownloadSampleAsync(request, cluster.Deadline);

        // The browser may keep the picture of a given step forever, but not the latest picture, which changes.
        var isForEver = DisplayText.FindStep(request.Name) == wanted;
        call.Response.Headers.CacheControl = isForEver ? "private, max-age=31536000, immutable" : "private, max-age=5";
        return Results.Bytes(part.Data.Memory, type);
    }

    /// <summary>Returns the events that the charts mark: changes of the number of workers, and skipped updates.</summary>
    private static object ListMarks(Trial trial) =>
        new
        {
            step = trial.Step,
            events = trial
                .Events.Where(one => one.Kind != "checkpoint")
                .Select(one => new { step = one.Step, workers = one.Workers }),
            skips = trial.Skips.Select(skip => skip.Step).Distinct(),
        };

    private static int StepOf(Sample sample) => DisplayText.FindStep(sample.Name) ?? -1;
}
