// Serves an exported generator with ONNX Runtime, and answers with a PNG:
//   a model of classes:  GET /images/3?seed=7 draws an image of class 3
//   a model of pairs:    POST /images?seed=7 translates the PNG or JPEG in the request's body
using System.Text.Json.Nodes;
using ImageService;
using Microsoft.ML.OnnxRuntime;
using Microsoft.ML.OnnxRuntime.Tensors;
using SkiaSharp;

var app = WebApplication.Create(args);
var folder = app.Configuration["model"] ?? throw new ArgumentException("name an export's folder with --model");
var model = JsonNode.Parse(File.ReadAllText(Path.Combine(folder, "model.json")))!;
if ((string?)model["task"] == "unpaired" || (int?)model["channels"] is not (1 or 3) || model["labels"] is not null)
{
    throw new ArgumentException(
        $"expected a generator of classes or pairs that draws grey or RGB images, found {model}"
    );
}

// One session serves all requests, also at the same time.
using var session = new InferenceSession(Path.Combine(folder, "generator.onnx"));
var latentDim = (int)model["latent_dim"]!;
if ((int?)model["classes"] is { } classes)
{
    app.MapGet("/images/{label}", (long label, int seed = 0) =>
        label >= 0 && label < classes
            ? Generate(NamedOnnxValue.CreateFromTensor("labels", new DenseTensor<long>(new[] { label }, [1])), seed)
            : Results.BadRequest($"expected a class from 0 to {classes - 1}, found {label}")
    );
}
else
{
    var input = InputFormat.Read(model);
    app.MapPost("/images", async (Stream body, int seed = 0) =>
    {
        using var file = new MemoryStream();
        await body.CopyToAsync(file);
        return input.Prepare(file.ToArray()) is { } image
            ? Generate(NamedOnnxValue.CreateFromTensor("image", image), seed)
            : Results.BadRequest($"expected a PNG or a JPEG with sides of at most {InputFormat.MaxSide} pixels");
    });
}

app.Run();

IResult Generate(NamedOnnxValue condition, int seed)
{
    var random = new Random(seed);
    var values = Enumerable.Range(0, latentDim).Select(_ => DrawNormal(random)).ToArray();
    var latents = NamedOnnxValue.CreateFromTensor("latents", new DenseTensor<float>(values, [1, latentDim]));
    using var outputs = session.Run(latentDim > 0 ? [condition, latents] : [condition]);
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
