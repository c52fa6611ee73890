// Serves an exported generator of classes with ONNX Runtime: GET /images/3?seed=7 returns a PNG of class 3.
using System.Text.Json.Nodes;
using Microsoft.ML.OnnxRuntime;
using Microsoft.ML.OnnxRuntime.Tensors;
using SkiaSharp;

var app = WebApplication.Create(args);
var folder = app.Configuration["model"] ?? throw new ArgumentException("name an export's folder with --model");
var model = JsonNode.Parse(File.ReadAllText(Path.Combine(folder, "model.json")))!;
if ((int?)model["classes"] is not { } classes || (int?)model["channels"] is not (1 or 3))
{
    throw new ArgumentException($"expected a generator of classes with 1 or 3 channels, found {model}");
}

// One session serves all requests, also at the same time.
using var session = new InferenceSession(Path.Combine(folder, "generator.onnx"));
var latentDim = (int)model["latent_dim"]!;
app.MapGet("/images/{label}", Generate);
app.Run();

IResult Generate(long label, int seed = 0)
{
    if (label < 0 || label >= classes)
    {
        return Results.BadRequest($"expected a class from 0 to {classes - 1}, found {label}");
    }

    var random = new Random(seed);
    var latents = Enumerable.Range(0, latentDim).Select(_ => DrawNormal(random)).ToArray();
    using var outputs = session.Run([
        NamedOnnxValue.CreateFromTensor("latents", new DenseTensor<float>(latents, [1, latentDim])),
        NamedOnnxValue.CreateFromTensor("labels", new DenseTensor<long>(new[] { label }, [1])),
    ]);
    return Results.Bytes(EncodePng(outputs[0].AsTensor<float>()), "image/png");
}

// The Box-Muller transform.
static float DrawNormal(Random random) =>
    (float)(Math.Sqrt(-2 * Math.Log(1 - random.NextDouble())) * Math.Cos(Math.Tau * random.NextDouble()));

// The image is [1, channels, height, width], with values in [-1, 1].
static byte[] EncodePng(Tensor<float> image)
{
    using var bitmap = new SKBitmap(width: image.Dimensions[3], height: image.Dimensions[2]);
    for (var y = 0; y < bitmap.Height; y++)
    {
        for (var x = 0; x < bitmap.Width; x++)
        {
            bitmap.SetPixel(x, y, new SKColor(Level(0, y, x), Level(1, y, x), Level(2, y, x)));
        }
    }

    using var png = bitmap.Encode(SKEncodedImageFormat.Png, quality: 100);
    return png.ToArray();

    byte Level(int colour, int y, int x) =>
        (byte)Math.Round(127.5 * (image[0, colour % image.Dimensions[1], y, x] + 1));
}
