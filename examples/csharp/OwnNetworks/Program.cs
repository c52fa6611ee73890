// Trains the networks of Networks.cs on a cluster, and serves the best generator: POST a shape to /draw, and get it back in eight colours.
using DivCo.Api.V1;
using DivCo.Client;
using DivCo.Submit;
using OwnNetworks;
using SkiaSharp;
using static TorchSharp.torch;

const int LatentDim = 4;
const int Count = 8;

if (!Directory.Exists("model"))
{
    Pictures.DrawPairs("pairs/train", count: 500);

    using var cluster = ClusterClient.FromEnvironment();
    await cluster.SubmitFileAsync("colours", "sweep.yaml", new Progress<string>(Console.WriteLine));
    var sweep = await cluster.FollowAsync("colours").LastAsync();
    if (sweep.Status.State != State.Succeeded)
    {
        Console.Error.WriteLine(sweep.Status.Reason);
        return 1;
    }

    var best = await cluster.GetTrialAsync(sweep.Status.Best);
    Console.WriteLine($"{best.Parameters} gave {sweep.Spec.Goal[0].Name} {best.Value:G3}");
    await cluster.ExportAsync(best.Id, to: "model");
}

using var generator = new UNet(LatentDim, inputChannels: 3, channels: 3);
generator.load("model/generator.dat").eval();

var app = WebApplication.Create(args);
app.MapPost("/draw", DrawAsync);
await app.RunAsync();
return 0;

async Task<IResult> DrawAsync(Stream body)
{
    using var file = new MemoryStream();
    await body.CopyToAsync(file);
    using var codec = SKCodec.Create(new SKMemoryStream(file.ToArray()));
    if (codec is not { Info: { Width: <= 2048, Height: <= 2048 } })
    {
        return Results.BadRequest("expected a PNG or a JPEG of at most 2048 x 2048 pixels");
    }

    using var shape = SKBitmap.Decode(codec);
    using var scope = NewDisposeScope();
    using var _ = no_grad();
    var images = generator.call(randn(Count, LatentDim), Pictures.ToTensor(shape).expand(Count, -1, -1, -1));
    return Results.Bytes(Pictures.ToPng(images), "image/png");
}
