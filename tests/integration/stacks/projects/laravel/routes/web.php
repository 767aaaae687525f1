<?php

use Illuminate\Http\Request;
use Illuminate\Support\Facades\DB;
use Illuminate\Support\Facades\Queue;
use Illuminate\Support\Facades\Route;

Route::get('/', fn () => view('home', ['release' => App\release()]));

Route::post('/orders', function (Request $request) {
    $path = $request->file('order')->store('public');
    Queue::push(new App\ShipOrder($path));

    return '/storage/'.basename($path);
});

// By default, php-fpm cuts such a request off when it is told to stop.
Route::get('/slow', fn () => sleep(2));

Route::get('/report', fn () => [
    'waiting' => DB::table('jobs')->count(),
    'shipments' => DB::table('shipments')->get(),
    'ticks' => DB::table('ticks')->pluck('minute'),
    'migrations' => DB::table('migrations')->count(),
]);
