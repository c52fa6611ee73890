using DivCo.Protocol;
using DivCo.Training.Children;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;
using SkiaSharp;
using static System.FormattableString;

namespace DivCo.Training.Pictures;

/// <summary>
/// The picture of a trial's samples. Each of its rows shows the tensors of a row of the data, and each sample beside the tensor with its name. Headings have the
/// name of each tensor, and the range of the values unless it's an image. If an image is too large to show whole, each image also gets an
/// <see cref="ImageDetail"/>.
/// </summary>
internal sealed class SamplePicture
{
    public const int MostDraws = 8;
    public const int LineHeight = RowNames.Height + Gutter;

    private const int MostTensors = 32; // of the data, and of the samples
    private const int LeastDraws = 2; // and the most that have audio, a video or a string
    private const int MostSeconds = 10;
    private const int MostSoundValues = 1 << 22; // in all clips together: 8 MiB
    private const int Gutter = SampleGrid.Gutter;
    private const int Gap = 12; // between two tensors
    private const int LeastWidth = 32;
    private const int NumberWidth = 120;
    private const int DrawsWidth = 1536; // Further draws must fit into this many pixels.
    private const int FileLines = 3;
    private const int MostStrings = 4; // of the data, and of the samples
    private const int LongestString = 1000;
    private const int LineLetters = 28;

    private readonly TrainingConfig _config;
    private readonly IReadOnlyDictionary<string, int> _sampleRates;
    private readonly double? _fps;
    private readonly List<Row> _rows = [];
    private bool _hasReducedImage;

    /// <summary>Reads the first rows, and keeps only what the picture shows of them.</summary>
    /// <param name="sampleRates">See <see cref="SampleProbe.SampleRates"/>.</param>
    /// <param name="rows">At least one row. Tensors that only some of them have are left out, and so are empty ones.</param>
    /// <param name="fps">See <see cref="SampleProbe.Fps"/>.</param>
    public SamplePicture(
        TrainingConfig config,
        IReadOnlyDictionary<string, int> sampleRates,
        IEnumerable<DataRow> rows,
        double? fps = null
    )
    {
        _config = config;
        _fps = fps;
        _sampleRates = sampleRates;
        foreach (var row in rows.Take(FixedSamples.LargestPicture))
        {
            var tensors = row.Read().Where(IsDrawn).ToList();

            // Only the data decide, so that all steps and trials show the same part.
            var detail = FindLargestImage(tensors) is { } image ? ImageDetail.Choose(image) : null;
            var caption = row.Class is { } number ? RowNames.Label(row.Caption, number) : row.Caption;
            _rows.Add(new(caption, row.FindFile(), detail, CreateCells(tensors, detail), Draws: []));
        }

        // The caption has the class.
        bool IsDrawn(RowTensor tensor) => tensor.Field.Name != DataRow.Label || config.Task != Tasks.ClassConditional;
    }

    /// <summary>Adds a sample, if the picture has room for it. In the end, all rows must have equally many.</summary>
    /// <param name="strings">See <see cref="SampleResult.Strings"/>.</param>
    public void AddDraw(int row, IReadOnlyList<RowTensor> tensors, IReadOnlyList<RowString>? strings = null)
    {
        if (_rows.ElementAtOrDefault(row) is not { IsFull: false } shown)
        {
            return;
        }

        strings ??= [];
        if (shown.Draws.Count == 0)
        {
            // The row's label has its file already.
            shown.Data.AddRange(CreateCells(strings.Where(one => !one.IsSample && one.Value != shown.File)));
        }

        var middle = FindLargestImage(tensors) is { } image
            ? ImageDetail.ChooseMiddle(ImageDetail.FindSize(image)!.Value)
            : null;
        shown.Draws.Add([
            .. CreateCells(tensors, shown.Detail ?? middle),
            .. CreateCells(strings.Where(one => one.IsSample)),
        ]);
    }

    /// <summary>Returns the picture as a <see cref="PictureFile"/>. The same tensors give the same bytes.</summary>
    public byte[] EncodePng()
    {
        var data = CreateColumns([.. _rows.Select(row => row.Data)], isSample: false);
        var samples = CreateColumns([.. _rows.SelectMany(row => row.Draws)], isSample: true);
        List<Column> columns = [.. data, .. samples];
        var heights = _rows.Select((_, row) => ChooseHeight([.. columns.Select(one => one.Rows[row][0])])).ToArray();
        var draws = Math.Max(LeastDraws, DrawsWidth / Math.Max(1, samples.Sum(one => ChooseWidth(one, heights))));
        var blocks = columns
            .GroupBy(column => (column.IsDetail, Neighbour: FindNeighbour(column)))
            .OrderBy(neighbours => (neighbours.Key.IsDetail, neighbours.Any(one => one.IsSample)))
            .SelectMany(neighbours => neighbours)
            .Select(column => Arrange(column, data, heights, draws))
            .ToList();
        var labels = _rows.ConvertAll(row => new RowNames([row.Caption, .. RowNames.Wrap(row.File ?? "", FileLines)]));
        var pitches = labels
            .Zip(heights, (label, height) => Math.Max(height, label.Count * LineHeight) + Gutter)
            .ToList();
        var top = Gutter + (blocks.Select(block => block.Heading.Count).DefaultIfEmpty().Max() * LineHeight);
        var left = labels.Max(label => label.Width);
        using var bitmap = new SKBitmap(
            left + blocks.Sum(block => Gap + block.Width),
            top + pitches.Sum(),
            SKColorType.Rgb888x,
            SKAlphaType.Opaque
        );
        bitmap.GetPixelSpan().Fill(SampleGrid.GutterLevel);
        var tops = pitches.Select((_, row) => top + pitches.Take(row).Sum()).ToArray();
        foreach (var (row, label) in labels.Index())
        {
            Write(bitmap, label, left: 0, tops[row] + ((pitches[row] - (label.Count * LineHeight)) / 2));
        }

        var layout = _rows.ConvertAll(_ => new List<PictureCell>());
        List<byte[]> sounds = [];
        List<Screen> screens = [];
        foreach (var block in blocks)
        {
            left += Gap;
            Write(bitmap, block.Heading, left, Gutter);
            for (var row = 0; row < _rows.Count; row++)
            {
                var places = Paint(bitmap, block, row, new(left, tops[row]), heights[row], sounds);
                layout[row].AddRange(places);
                screens.AddRange(
                    from pair in block.Column.Rows[row].Zip(places)
                    where pair.First.Video is not null
                    select new Screen(pair.First.Video!, pair.Second, block.Range)
                );
            }

            left += block.Width;
        }

        var rows = _rows.Zip(layout, (row, cells) => new PictureRow($"{row.Caption} {row.File}".Trim(), cells));
        var png = screens.Count == 0 ? SampleGrid.Encode(bitmap) : Animate(bitmap, screens);
        return PictureFile.Encode(png, [.. rows], sounds);
    }

    /// <summary>Plays all videos together. Shorter ones keep their last frame.</summary>
    private byte[] Animate(SKBitmap bitmap, List<Screen> screens)
    {
        var area = screens
            .Select(one => SKRectI.Create(one.Place.X, one.Place.Y, one.Place.Width, one.Place.Height))
            .Aggregate(SKRectI.Union);
        return AnimatedPng.Encode(bitmap, area, screens.Max(one => one.Video.Frames.Count), _fps!.Value, PaintFrame);

        void PaintFrame(int frame)
        {
            foreach (var (video, place, range) in screens.Where(one => frame < one.Video.Frames.Count))
            {
                var size = new ImageSize(place.Height, place.Width);
                Copy(video.Frames[frame].Draw(size, range), size, bitmap, place.X, place.Y);
            }
        }
    }

    private static IEnumerable<Cell> CreateCells(IEnumerable<RowString> strings) =>
        from one in strings.Take(MostStrings)
        let text = one.Value.Length <= LongestString ? one.Value : $"{one.Value[..LongestString]}..."
        select new Cell(Violation.Shorten(one.Name), CellKind.Text, HasFixedRange: true)
        {
            Text = text,
            View = new(ViewKind.Text, Channels: 1, new(1, new RowNames([text], LineLetters).Width), Values: []),
        };

    private static RowTensor? FindLargestImage(IEnumerable<RowTensor> tensors) =>
        tensors
            .Where(tensor => ImageDetail.FindSize(tensor) is not null)
            .MaxBy(one => ImageDetail.FindSize(one)!.Value.Pixels);

    private List<Cell> CreateCells(IEnumerable<RowTensor> tensors, ImageDetail? detail)
    {
        List<Cell> cells = [];
        foreach (var tensor in tensors.Where(tensor => tensor.Bytes.Length > 0))
        {
            var name = tensor.Field.Name;
            if (Sound.Find(tensor, _sampleRates) is { } sound)
            {
                cells.Add(
                    new(name, CellKind.Sound, HasFixedRange: true) { Sound = sound.Take(MostSeconds * sound.Rate) }
                );
                continue;
            }

            if (_fps is not null && Video.Find(tensor) is { } video)
            {
                cells.Add(new(name, CellKind.Video, HasFixedRange: false) { Video = video });
                continue;
            }

            var isImage = InputImages.FindFormat(tensor.Field, _config) is not null;
            var view = TensorView.Create(tensor.Field, tensor.ToFloats(), isImage);
            var kind = view.Kind is ViewKind.Map or ViewKind.Labels ? CellKind.Image : CellKind.Values;
            cells.Add(new(name, kind, isImage) { View = view });
            if (detail is not null && ImageDetail.FindSize(tensor) is { } size)
            {
                var part = detail.Crop(tensor);
                cells.Add(
                    new(name, CellKind.Detail, isImage)
                    {
                        View = TensorView.Create(part.Field, part.ToFloats(), isImage),
                    }
                );
                _hasReducedImage |= kind == CellKind.Image && view.Size != size && size.Shorter > ImageDetail.Side;
            }
        }

        return cells;
    }

    /// <param name="tensors">The cells of each row, or of each draw, with all draws of one row before those of the next.</param>
    private List<Column> CreateColumns(List<List<Cell>> tensors, bool isSample)
    {
        var all = _rows.SelectMany(row => row.Draws.Prepend(row.Data)).SelectMany(cells => cells);
        var valuesPerSound = MostSoundValues / Math.Max(1, all.Count(cell => cell.Sound is not null));
        var valuesPerVideo = Video.MostValues / Math.Max(1, all.Count(cell => cell.Video is not null));
        return
        [
            .. tensors
                .SelectMany(cells => cells)
                .Where(cell => cell.Kind != CellKind.Detail || _hasReducedImage)
                .GroupBy(cell => (cell.Name, IsDetail: cell.Kind == CellKind.Detail))
                .Where(cells => cells.Count() == tensors.Count)
                .OrderBy(cells => cells.Key.IsDetail)
                .Take(MostTensors)
                .Select(cells => new Column(
                    cells.Key.Name,
                    isSample,
                    cells.Key.IsDetail,
                    [.. cells.Select(DrawSound).Select(DrawVideo).Chunk(tensors.Count / _rows.Count)]
                )),
        ];

        Cell DrawVideo(Cell cell) =>
            cell.Video?.Shrink(valuesPerVideo) is { } video
                ? cell with
                {
                    Video = video,
                    View = video.Frames[0],
                }
                : cell;

        Cell DrawSound(Cell cell) =>
            cell.Sound?.Take(valuesPerSound / cell.Sound.Channels) is { } clip
                ? cell with
                {
                    Sound = clip,
                    View = Spectrogram.Draw(clip),
                }
                : cell;
    }

    /// <summary>Returns the name of the data's tensor that a column belongs to. Translations between two domains follow their input.</summary>
    private string FindNeighbour(Column column) =>
        column.IsSample && _config.Task == Tasks.Unpaired
            ? DataRow.FindOtherDomain(column.Name) ?? column.Name
            : column.Name;

    /// <summary>Returns the height of a row. Smaller maps are enlarged to it, so that they can be compared with the highest one.</summary>
    private static int ChooseHeight(List<Cell> cells)
    {
        if (cells.Exists(cell => cell.Kind == CellKind.Detail))
        {
            return 2 * ImageDetail.Side;
        }

        var highest = cells.Select(cell => cell.View.Size.Height).DefaultIfEmpty(1).Max();
        return highest * SampleGrid.ScaleOf(new(highest, 1));
    }

    private static int ChooseWidth(Column column, int[] heights) =>
        column.Rows.Index().Max(row => row.Item.Max(cell => ChooseSize(cell.View, heights[row.Index]).Width));

    private static ImageSize ChooseSize(TensorView view, int height)
    {
        var width = view.Size.Width * height / view.Size.Height;
        return view.Kind switch
        {
            ViewKind.Number => new(height, NumberWidth),
            ViewKind.Curves or ViewKind.Sound or ViewKind.Text => new(height, view.Size.Width),
            ViewKind.Map or ViewKind.Labels when view.Channels == 3 && width > TensorView.MaxWidth => new(
                Math.Max(1, height * TensorView.MaxWidth / width),
                TensorView.MaxWidth
            ),
            ViewKind.Map or ViewKind.Labels => new(height, Math.Clamp(width, LeastWidth, TensorView.MaxWidth)),
        };
    }

    private static Block Arrange(Column column, List<Column> data, int[] heights, int mostDraws)
    {
        // A sample gets the range of the real tensor, so both look alike if they are.
        var real = data.Find(one => one.Name == column.Name && one.IsDetail == column.IsDetail);
        var range = (real ?? column).FindRange();
        var first = column.Rows[0][0];
        List<string> heading = [column.Name, column.IsSample ? "sample" : "data"];
        if (column.IsDetail)
        {
            heading[^1] += ", detail";
        }

        if (first.Sound is { } sound)
        {
            heading.Add($"0 to {sound.Rate / 2} Hz");
        }
        else if (!first.HasFixedRange && first.View.Kind != ViewKind.Number)
        {
            heading.Add($"{Format(range.Low)} to {Format(range.High)}");
        }

        var shown = column with { Rows = [.. column.Rows.Select(row => row.Take(mostDraws).ToArray())] };
        return new Block(shown, new RowNames(heading), ChooseWidth(shown, heights), range);
    }

    public static string Format(float value) =>
        Math.Abs(value) is >= 100 and < 1e7f ? Invariant($"{value:0}") : Invariant($"{value:g3}");

    /// <summary>Paints one row of a block, adds its sounds to <paramref name="sounds"/>, and returns the places of its cells.</summary>
    private static List<PictureCell> Paint(
        SKBitmap bitmap,
        Block block,
        int row,
        SKPointI corner,
        int height,
        List<byte[]> sounds
    )
    {
        List<PictureCell> places = [];
        foreach (var (draw, cell) in block.Column.Rows[row].Index())
        {
            var x = corner.X + (draw * (block.CellWidth + Gutter));
            var size = ChooseSize(cell.View, height);
            Copy(cell.View.Draw(size, block.Range), size, bitmap, x, corner.Y);
            if (cell.View is { Kind: ViewKind.Number, Values: [var number] })
            {
                Write(bitmap, new RowNames([Format(number)]), x, corner.Y + ((height - LineHeight) / 2));
            }

            if (cell.Text is { } text)
            {
                Write(bitmap, RowNames.WrapWords(text, LineLetters, height / LineHeight), x, corner.Y);
            }

            var place = new PictureCell(
                cell.Name,
                Draw: null,
                cell.Kind,
                x,
                corner.Y,
                size.Width,
                size.Height,
                Sound: null
            )
            {
                Text = cell.Text,
            };
            if (cell.Sound is { } sound)
            {
                place = place with { Sound = sounds.Count };
                sounds.Add(WavFile.Encode(sound));
            }

            places.Add(block.Column.IsSample ? place with { Draw = draw } : place);
        }

        return places;
    }

    private static void Copy(float[] image, ImageSize size, SKBitmap bitmap, int left, int top)
    {
        var stride = bitmap.RowBytes;
        var bytes = bitmap.BytesPerPixel;
        var corner = bitmap.GetPixelSpan()[((top * stride) + (left * bytes))..];
        for (var row = 0; row < image.Length / size.Width; row++)
        {
            var (colour, y) = Math.DivRem(row, size.Height);
            var values = image.AsSpan(row * size.Width, size.Width);
            for (var x = 0; x < values.Length; x++)
            {
                corner[(y * stride) + (x * bytes) + colour] = SampleGrid.Level(values[x]);
            }
        }
    }

    public static void Write(SKBitmap bitmap, RowNames lines, int left, int top)
    {
        var pixels = bitmap.GetPixelSpan()[(left * bitmap.BytesPerPixel)..];
        for (var line = 0; line < lines.Count; line++)
        {
            var middle = top + (line * LineHeight) + (LineHeight / 2);
            lines.Write(line, pixels, bitmap.RowBytes, bitmap.BytesPerPixel, middle);
        }
    }

    /// <param name="Detail">Null if the row's data have no image.</param>
    /// <param name="Draws">The tensors of each sample.</param>
    private sealed record Row(
        string Caption,
        string? File,
        ImageDetail? Detail,
        List<Cell> Data,
        List<List<Cell>> Draws
    )
    {
        public bool IsFull =>
            Draws.Count >= (Draws is [var first, ..] && first.Exists(IsLarge) ? LeastDraws : MostDraws);

        private static bool IsLarge(Cell cell) => cell.Kind is CellKind.Sound or CellKind.Video or CellKind.Text;
    }

    /// <summary>A video at its place in the picture.</summary>
    private sealed record Screen(Video Video, PictureCell Place, (float Low, float High) Range);

    /// <param name="HasFixedRange">True if the view is in [-1, 1].</param>
    private sealed record Cell(string Name, CellKind Kind, bool HasFixedRange)
    {
        /// <summary>A sound or a video gets its view last, because its size depends on how many there are.</summary>
        public TensorView View { get; init; } = new(ViewKind.Number, Channels: 1, Size: 1, Values: []);

        public Sound? Sound { get; init; }

        public Video? Video { get; init; }

        public string? Text { get; init; }
    }

    /// <param name="Rows">The draws of each row, or its one tensor of the data.</param>
    private sealed record Column(string Name, bool IsSample, bool IsDetail, Cell[][] Rows)
    {
        public (float Low, float High) FindRange()
        {
            var cells = Rows.SelectMany(row => row).ToList();
            var views = cells.SelectMany(cell => cell.Video?.Frames ?? [cell.View]);
            var values = views.SelectMany(view => view.Values).Where(float.IsFinite).DefaultIfEmpty();
            return cells.TrueForAll(cell => cell.HasFixedRange) ? (-1, 1) : (values.Min(), values.Max());
        }
    }

    /// <summary>A column with its heading and its width.</summary>
    private sealed record Block(Column Column, RowNames Heading, int CellWidth, (float Low, float High) Range)
    {
        public int Width => Math.Max(Heading.Width, Column.Rows[0].Length * (CellWidth + Gutter));
    }
}
