using System.Text.RegularExpressions;
using DivCo.Cluster.Sweeps;
using DivCo.Engine.Pictures;
using DivCo.Formats;
using DivCo.Tasks.Pictures;
using DivCo.Tasks.Sampling;
using DivCo.Workers;
using Microsoft.AspNetCore.Builder;
using static Microsoft.Playwright.Assertions;

namespace DivCo.Board.Tests;

/// <summary>Cards and enlarged rows, with pictures that the training's code has drawn. All trials have the same data.</summary>
[Trait("speed", "slow")]
public sealed class RowTests(Chromium browser) : IAsyncLifetime
{
    /// <summary>Returns the grey level near the top left corner of each image that a selector finds.</summary>
    private const string ReadLevels = """
        selector => Promise.all([...document.querySelectorAll(selector)].map(async image => {
          await image.decode?.();
          const pen = new OffscreenCanvas(16, 16).getContext('2d');
          pen.drawImage(image, 0, 0, 16, 16);
          return pen.getImageData(2, 2, 1, 1).data[0];
        }))
        """;

    private readonly TemporaryFolder _folder = new();
    private WebApplication _board = null!;

    private string Address => _board.Urls.Single();

    public async ValueTask InitializeAsync()
    {
        WriteSweep("photos", DrawSamples);
        WriteSweep("loop", level => PictureSheet.EncodePng([(StoredPicture.Decode(DrawSamples(level)), ["samples"])]));
        _board = await BoardInBrowser.Serve(new ResultsReader(_folder), sessions: null, _folder);
    }

    public async ValueTask DisposeAsync()
    {
        await _board.DisposeAsync();
        _folder.Dispose();
    }

    [Fact]
    public async Task The_cards_differ_because_they_show_samples()
    {
        await using var page = await browser.Open("sweeps/photos", Address);
        var levels = await page.Page.EvaluateAsync<int[]>(ReadLevels, ".bests img");
        var trials = await page.Page.EvaluateAsync<int[]>(
            "[...document.querySelectorAll('.bests img')].map(image => +image.closest('li').dataset.trial.split('/')[1])"
        );
        Assert.InRange(trials.Length, 2, 3);
        Assert.All(trials.Zip(levels), card => Assert.InRange(card.Second - ChooseLevel(card.First, step: 20), -8, 8));
    }

    [Fact]
    public async Task The_picture_of_a_loop_has_no_rows_so_a_click_opens_it()
    {
        await using var page = await browser.Open("sweeps/loop/0", Address);
        Assert.True(await page.Page.Locator("#sample").IsVisibleAsync());
        Assert.True(await page.Page.Locator("#row-card").IsHiddenAsync());
        Assert.Empty(page.ConsoleMessages);

        await page.Page.Locator("#sample").ClickAsync();
        await Expect(page.Page).ToHaveURLAsync(new Regex(@"/sweeps/loop/0/samples/20\?"));
        await page.Page.WaitForFunctionAsync("() => document.querySelector('.file')?.naturalWidth > 0");
    }

    [Fact]
    public async Task A_click_on_a_row_shows_it_at_two_steps_and_the_keyboard_zooms_and_moves_it()
    {
        await using var page = await browser.Open("sweeps/photos/1", Address);
        var box = (await page.Page.Locator("#sample").BoundingBoxAsync())!;
        await page
            .Page.Locator("#sample")
            .ClickAsync(
                new()
                {
                    Position = new() { X = 20, Y = box.Height - 20 },
                }
            );
        await page.Page.Locator(".panel[data-content='2']").WaitForAsync();

        Assert.Equal("example 2 <b>città</b>/2.png", await page.Page.Locator("#row").InputValueAsync());
        int[] expected = [2, ChooseLevel(1, step: 20), ChooseLevel(1, step: 10)];
        Assert.Equal(expected, await page.Page.EvaluateAsync<int[]>(ReadLevels, ".panel canvas"));

        await page.Page.Locator(".panel .frame").First.PressAsync("Enter");
        await page.Page.Keyboard.PressAsync("ArrowRight");
        await Expect(page.Page.Locator("#panels")).ToHaveAttributeAsync("style", "--zoom: 4; --origin: 60% 50%;");
    }

    [Theory]
    [InlineData(1280)]
    [InlineData(400)]
    public async Task Two_trials_show_the_same_row_at_any_steps_and_zoom_together(int width)
    {
        await using var page = await browser.Open("compare?trials=photos/0,photos/2", Address, width);
        await page.Page.Locator("#row").SelectOptionAsync("example 1 <b>città</b>/1.png");
        await page.Page.Locator(".panel select").Last.SelectOptionAsync("10");
        await page
            .Page.Locator(".panel[data-content^='sweeps/photos/2/samples/10?'][data-content$=' 1']")
            .WaitForAsync();
        int[] expected = [1, ChooseLevel(0, step: 20), ChooseLevel(2, step: 10)];
        Assert.Equal(expected, await page.Page.EvaluateAsync<int[]>(ReadLevels, ".panel canvas"));

        await page.Page.Locator(".panel .frame").First.ClickAsync();
        var views = await page.Page.EvaluateAsync<string[]>(
            """
            [...document.querySelectorAll('.panel canvas')].map(one => getComputedStyle(one)).map(one => `${one.imageRendering} ${one.transform} ${one.transformOrigin.split(' ').map(side => Math.round(parseFloat(side)))}`)
            """
        );
        Assert.StartsWith("pixelated matrix(4,", Assert.Single(views.Distinct()), StringComparison.Ordinal);
        Assert.False(await page.IsWiderThanTheScreen());
        Assert.Empty(page.ConsoleMessages);
    }

    [Fact]
    public async Task A_new_sweep_with_the_id_of_a_deleted_one_shows_its_own_pictures()
    {
        await using var page = await browser.Open("sweeps/photos/0", Address);
        Directory.Delete(Path.Combine(_folder, "photos"), recursive: true);
        WriteSweep("photos", _ => DrawSamples(7));
        await page.Go(page.Page.Url);
        int[] expected = [0, 7, 7];
        Assert.Equal(expected, await page.Page.EvaluateAsync<int[]>(ReadLevels, ".panel canvas"));
    }

    private static int ChooseLevel(int trial, int step) => 100 + (50 * trial) + step;

    private static RowTensor Fill(int level) =>
        new("image", [1, 32, 32], [.. Enumerable.Repeat((level / 127.5f) - 1, 32 * 32)]);

    /// <summary>Returns a picture in which the data have the level of their row, and all samples this one.</summary>
    private static byte[] DrawSamples(int level)
    {
        var rows = Enumerable
            .Range(0, 3)
            .Select(row => new DataRow($"example {row}", _ => Fill(row)) { File = $"<b>città</b>/{row}.png" });
        var picture = new SamplePicture(rows, ["image"]);
        for (var row = 0; row < 3; row++)
        {
            picture.AddDraw(row, [Fill(level)]);
        }

        return picture.EncodePng();
    }

    /// <param name="draw">Returns a picture whose samples have a level.</param>
    private void WriteSweep(string id, Func<int, byte[]> draw)
    {
        var sweep = FakeSweep.UpdateSummary(FakeSweep.Create(id, 3, running: 0));
        var root = Directory.CreateDirectory(Path.Combine(_folder, id)).FullName;
        File.WriteAllText(Path.Combine(root, "sweep.json"), ResultsJson.Write(sweep));
        for (var trial = 0; trial < 3; trial++)
        {
            var folders = new TrialFolders(Path.Combine(root, "trials", $"{trial}"));
            Directory.CreateDirectory(folders.Samples);
            foreach (var step in (int[])[10, 20])
            {
                File.WriteAllBytes(folders.GetPicture(step), draw(ChooseLevel(trial, step)));
            }
        }
    }
}
